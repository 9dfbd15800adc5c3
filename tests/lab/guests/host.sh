#!/bin/sh
# The boot script of a guest's host. It hands the host's address to the guest, whose eth1 is on the BMC network.
set -e
mac=$(ip -brief link show eth0 | awk '{ print $3 }')
address=$(ip -brief -4 address show eth0 | awk '{ print $3 }')
ip address flush dev eth0
ip link set eth0 address 02:78:00:00:00:01
for n in 0 1; do
    ip link add both$n up type bridge
    ip tuntap add guest$n mode tap
    for link in eth$n guest$n; do ip link set "$link" master both$n up; done
done
chmod +x /var/lib/lab/init

if [ -d "${FAST_KERNEL-}" ]; then
    mount --bind "$FAST_KERNEL/usr/lib/uml/modules" /usr/lib/uml/modules
    set -- "$FAST_KERNEL/usr/bin/linux.uml" seccomp=on \
        "vec0:transport=tap,ifname=guest0,gro=1,mac=$mac" vec1:transport=tap,ifname=guest1,gro=1
else
    set -- env "LD_PRELOAD=$REGISTER_SHIM" linux.uml rootflags=/ "eth0=tuntap,guest0,$mac" eth1=tuntap,guest1
fi

# Each system call switches between two processes, which is several times faster on one processor.
cpu=$(/usr/bin/python3 -c "import os; cpus = sorted(os.sched_getaffinity(0)); print(cpus[0x${mac##*:} % len(cpus)])")
crashes() { grep -acE 'in SIGSEGV handler|failed to create tun interface' /proc/$$/fd/1 || true; }
while :; do
    seen=$(crashes)
    # shellcheck disable=SC2086
    taskset -c "$cpu" unshare -p -f -m --mount-proc --kill-child \
        "$@" mem=256M root=/dev/root rootfstype=hostfs rw con=null con0=fd:0,fd:1 quiet \
        init=/var/lib/lab/init "host=$(hostname)" \
        "address=${address%/*}" "PATH=$PATH" "HA_SBIN_DIR=$HA_SBIN_DIR" $GUEST_ARGUMENTS </dev/null &
    guest=$!
    # The kernel sometimes crashes while it restarts, and hangs. A watchdog would not let it. The fast one
    # cannot open its taps a second time. Both need a new process.
    (while [ "$(crashes)" = "$seen" ]; do sleep 1; done; sleep 1; kill -KILL $guest) &
    wait $guest || true
    kill $! || true
    [ "$(crashes)" != "$seen" ] || break
done
