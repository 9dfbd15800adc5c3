#!/bin/bash
# Runs on a lab host, and boots its guest of the reference site. The guest has two cards on a trunk, in which the
# lab's cluster network is VLAN 40, and a third card on the network of the BMCs.
set -eu
site=/var/lib/site
number=${HOSTNAME#node}

# The guest takes over the host's addresses.
ip -batch - <<'END'
address flush dev eth0
address flush dev eth1
link set eth0 address 02:78:00:00:00:01
END
for bridge in access trunk management; do
    ip link add "$bridge" up type bridge
done
for port in untagged:access tagged:trunk card0:trunk card1:trunk card2:management; do
    ip tuntap add "${port%:*}" mode tap
    ip link set "${port%:*}" master "${port#*:}" up
done
ip link set eth0 master access
ip link set eth1 master management
/usr/bin/python3 $site/vlan.py untagged tagged 40 &

cards=()
for index in 0 1 2; do
    cards+=("eth$index=tuntap,card$index,02:79:00:00:0$number:0$index")
done

# An empty disk for data, /dev/ubdb.
truncate --size 4G $site/data

# Each system call switches between two processes, which is several times faster on one processor.
cpu=$(/usr/bin/python3 -c "import os; cpus = sorted(os.sched_getaffinity(0)); print(cpus[$number % len(cpus)])")

# The kernel sometimes crashes while it restarts, and hangs. A watchdog would not let it, so it is started anew.
crashes() { grep -ac 'in SIGSEGV handler' /proc/$$/fd/1 || true; }
while :; do
    seen=$(crashes)
    # Debian unstable's faster kernel has neither a firewall nor the NAT that containers need.
    HOME=/run TMPDIR=/dev/shm taskset -c "$cpu" unshare -p -f -m --mount-proc --kill-child \
        env "LD_PRELOAD=$REGISTER_SHIM" linux.uml mem=1536M "ubda=$site/root" "ubdb=$site/data" root=/dev/ubda \
        rw quiet con=null con0=null,fd:1 "${cards[@]}" </dev/null &
    guest=$!
    (
        while [ "$(crashes)" = "$seen" ]; do sleep 1; done
        kill -KILL $guest
    ) &
    wait $guest || true
    kill $! || true
    [ "$(crashes)" != "$seen" ] || break
done
