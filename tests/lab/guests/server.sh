#!/bin/sh
# A guest with a root disk, which node.sh continues with. The disk is laid over the files of the host, so that every
# change outlives the guest once it is synced, and is lost in a power cut before that. With `systemd=yes` on the
# kernel's command line, systemd is the first process.
# shellcheck disable=SC2154
export PATH=/usr/sbin:/usr/bin:/sbin:/bin HOME=/root
unset HA_SBIN_DIR

change_root() {
    insmod /usr/lib/uml/modules/*/kernel/fs/overlayfs/overlay.ko
    mkdir /run/disk /run/host /run/root
    mount -t ext4 /dev/ubda /run/disk
    mount -t hostfs -o ro none /run/host
    mount -t overlay root -o lowerdir=/run/host,upperdir=/run/disk/upper,workdir=/run/disk/work /run/root
    cd /run/root || exit

    mkdir -p var/lib/containers
    mount --bind /run/disk/containers var/lib/containers
    mount -t proc new proc
    mount -t sysfs new sys
    mount -t cgroup2 new sys/fs/cgroup
    mount -t devtmpfs new dev
    mount -t tmpfs -o mode=755 new run
    mkdir -p dev/shm dev/pts run/lock run/old
    mount -t tmpfs new dev/shm
    mount -t devpts new dev/pts
    ln -s /proc/self/fd dev/fd
    ln -s fd/0 dev/stdin
    ln -s fd/1 dev/stdout
    ln -s fd/2 dev/stderr
    pivot_root . run/old
    umount --lazy /run/old
    ln -sf /usr/lib/uml/modules/* /usr/lib/modules
    # As under systemd.
    mount --make-rshared /
}

start_systemd() {
    # With the first file, systemd takes the guest for a container. With the second, some services cannot start.
    rm -f /.dockerenv /etc/selinux/config /etc/hostname
    # Units of the NFS packages that are not started here would do this.
    install -d -o _rpc /run/rpcbind
    modprobe sunrpc
    mkdir /run/rpc_pipefs
    mount -t rpc_pipefs sunrpc /run/rpc_pipefs
    export SYSTEMD_GENERATOR_PATH=/run/none SYSTEMD_LOG_TARGET=null
    exec /lib/systemd/systemd --system --unit=server.service --show-status=no
}

serve() {
    # DRBD's handlers write to the system log. With systemd, they fail without one.
    busybox syslogd -S -O /dev/console
    sh /var/lib/lab/daemon &
    # The test sends its scripts to this port.
    busybox nc -ll -p 99 -e /bin/sh &
    # The first process has to collect orphans.
    wait
}

if [ "${1-}" != serve ]; then
    # The network of the BMCs.
    ip address add "10.77.1.$((150 + ${address##*.}))/24" dev eth1
    ip link set eth1 up
    change_root
    [ "${systemd-}" != yes ] || start_systemd
fi
serve
