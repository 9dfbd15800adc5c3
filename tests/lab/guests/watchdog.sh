#!/bin/sh
# The first process of a guest whose daemon feeds a watchdog. On the kernel's command line, `directory` names a
# directory that outlives the guest, with the program, and `packages` is where the lab's packages are unpacked.
# With `crash=yes`, the guest shows how a host ends itself.
mount -t proc proc /proc
argument() { tr ' ' '\n' </proc/cmdline | sed -n "s/^$1=//p"; }
directory=$(argument directory)
packages=$(argument packages)
if [ -e "$directory/hung" ]; then
    echo "the watchdog has restarted the host"
    exec poweroff -f
fi
if [ -e "$directory/crashed" ]; then
    echo "the host has started again"
    exec poweroff -f
fi
mount -t sysfs sys /sys
for place in /run /etc/default /etc/systemd/system /var/lib/pacemaker /var/log; do
    mkdir -p "$place"
    mount -t tmpfs new "$place"
done
hostname alpha
ip link set lo up
insmod "$(find /usr/lib/uml/modules -name softdog.ko)" nowayout=0
mkdir /etc/systemd/system/corosync.service.requires
ln -s /lib/systemd/system/sbd.service /etc/systemd/system/corosync.service.requires/
cat >/etc/default/sbd <<END
SBD_WATCHDOG_DEV=/dev/watchdog1
SBD_WATCHDOG_TIMEOUT=3
END
start() {
    "$directory/systole" daemon --config "$directory/corosync.conf" 2>&1 &
    daemon=$!
}

if [ "$(argument crash)" = yes ]; then
    export PCMK_fail_fast=yes SBD_TIMEOUT_ACTION=off SBD_WATCHDOG_DEV=/dev/null
    start
    while [ ! -e /run/systole/running ]; do sleep 0.1; done
    echo "the daemon crashes"
    kill -KILL $daemon
    wait $daemon
    touch "$directory/crashed"
    start
    # All programs are killed a moment before the host is off, and so is the first of these.
    sleep 20
    sleep 20
    echo "the host goes on"
    exec poweroff -f
fi

start
until "$directory/systole" property list 2>/dev/null | grep -q have-watchdog=true; do sleep 0.2; done
# For longer than the watchdog's timeout.
sleep 4
# `pcs` has Debian's `sbd` look for watchdogs. That of User-Mode Linux itself is hidden.
mount --bind /dev/null /dev/watchdog
mkdir -p "$directory/sbin"
cat >"$directory/sbin/sbd" <<END
#!/bin/sh
export LD_LIBRARY_PATH=$(echo "$packages"/lib*/usr/lib/x86_64-linux-gnu | tr ' ' :)
exec $packages/sbd/usr/sbin/sbd "\$@"
END
chmod +x "$directory/sbin/sbd"
mount --bind "$directory/sbin" /usr/sbin
PYTHONPATH=$packages/pcs/usr/lib/python3/dist-packages \
    /usr/bin/python3 -B "$packages/pcs/usr/sbin/pcs" stonith sbd watchdog list 2>&1
umount /usr/sbin
"$directory/systole" property list 2>&1
kill $daemon
wait $daemon
sleep 5
echo "the host lives without the daemon"

start
# It answers only once it has armed the watchdog.
until "$directory/systole" status >/dev/null 2>&1; do sleep 0.2; done
touch "$directory/hung"
kill -STOP $daemon
sleep 20
echo "nothing has restarted the host"
poweroff -f
