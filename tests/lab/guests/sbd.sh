#!/bin/sh
# The first process of a guest that is fenced by a message on its second disk. `directory` on the kernel's
# command line names a directory that outlives the guest, with the program.
mount -t proc proc /proc
directory=$(tr ' ' '\n' </proc/cmdline | sed -n 's/^directory=//p')
if [ -e "$directory/ready" ]; then
    echo "the host was reset"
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
SBD_DEVICE=/dev/ubda
SBD_WATCHDOG_DEV=/dev/watchdog1
END

"$directory/systole" daemon --config "$directory/corosync.conf" 2>&1 &
for _ in 1 2 3 4 5 6 7 8 9 10 11 12 13 14 15; do
    sleep 1
    "$directory/systole" status >/dev/null 2>&1 && break
done
sleep 2
touch "$directory/ready"
sleep 40
echo "nothing has reset the host"
poweroff -f
