#!/bin/sh
# The first process of a guest that is a node of a cluster. It has the files of the host that it runs on. `host` and
# `address` are on the kernel's command line, and so is the PATH; with `watchdog=yes` it can be reset by one.
# With `silent=1`, that watchdog expires without effect.
mount -t proc proc /proc
mount -t sysfs sys /sys
for place in /run /etc/default /etc/systemd/system /var/lib/pacemaker /var/lib/corosync /var/log; do
    mount -t tmpfs new "$place"
done
hostname "$host"
# The fast kernel has vector devices, which truncate segments that are larger than the MTU.
for n in 0 1; do
    [ ! -e /sys/class/net/vec$n ] || ip link set vec$n name eth$n gso_max_segs 1
done
ip link set lo up
ip address add "$address/24" dev eth0
# If this fails, host.sh starts the guest again.
ip link set eth0 up || exec sleep infinity
if [ "$watchdog" = yes ]; then
    insmod "$(find /usr/lib/uml/modules -name softdog.ko)" nowayout=0 "soft_noboot=${silent-0}"
    mkdir /etc/systemd/system/corosync.service.requires
    ln -s /lib/systemd/system/sbd.service /etc/systemd/system/corosync.service.requires/
    cat >/etc/default/sbd <<END
SBD_WATCHDOG_DEV=/dev/watchdog1
SBD_WATCHDOG_TIMEOUT=3
END
fi
daemon="systole daemon" pause=0.1
# What the test adds.
. /var/lib/lab/prepare

cd /var/lib/lab || exit
rm -f ask.* code.*
boot=$(($(ls -d alive.* 2>/dev/null | wc -l) + 1))
# The machine's clock dates this file, until the host is reset.
while :; do
    : >"alive.$boot"
    sleep $pause
done &
$daemon &

# What the test wants to be run here.
while sleep $pause; do
    for ask in ask.*; do
        [ -e "$ask" ] || continue
        sh "$ask" >"out.${ask#ask.}" 2>&1
        echo $? >"code.${ask#ask.}"
        rm "$ask"
    done
done
