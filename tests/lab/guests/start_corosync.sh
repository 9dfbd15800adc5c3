#!/bin/sh
# Starts Corosync unless it runs, with corosync-qdevice if that is configured, and waits until it answers.
answers() { /usr/sbin/corosync-cmapctl -g totem.version >/dev/null 2>&1; }
! answers || exit 0

# A guest has no shared memory yet.
mkdir -p /dev/shm
mountpoint -q /dev/shm || mount -t tmpfs new /dev/shm

/usr/sbin/corosync -f &
until answers; do
    kill -0 $! || exit 1
    sleep 0.1
done

if /usr/sbin/corosync-cmapctl -g quorum.device.model 2>/dev/null | grep -q '= net'; then
    mkdir -p /run/corosync-qdevice
    /usr/sbin/corosync-qdevice -f &
fi
