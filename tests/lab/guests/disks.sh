#!/bin/sh
# Begins the first process of a guest that shares two disks over iSCSI with itself. On the kernel's command
# line, `directory` names a directory that outlives the guest, with the program and its configuration, and
# `packages` is where the lab's packages are unpacked.
mount -t proc proc /proc
argument() { tr ' ' '\n' </proc/cmdline | sed -n "s/^$1=//p"; }
directory=$(argument directory)
packages=$(argument packages)

if [ ! -e /inside ]; then
    # All changes go to memory, not to this machine.
    mount -t tmpfs new /run
    insmod "$(find /usr/lib/uml/modules -name overlay.ko)"
    mkdir /run/upper /run/work /run/root
    mount -t overlay new -o lowerdir=/,upperdir=/run/upper,workdir=/run/work /run/root
    cd /run/root || exit
    touch inside
    cp "$packages/open-iscsi/sbin/iscsistart" "$directory/systole" usr/sbin
    cp -a "$packages/libisns0/usr/lib" "$packages/libopeniscsiusr/usr/lib" usr
    cp -r "$packages/fence-agents/usr/share/fence" usr/share
    for name in $("$directory/systole" --tool-names | grep -v '^fence_'); do
        # A test on Corosync keeps its programs.
        case $name in corosync*) [ ! -e "$directory/start-corosync" ] || continue ;; esac
        ln -sf systole "usr/sbin/$name"
    done
    mkdir -p lib/modules etc/target/pr etc/target/alua etc/corosync srv/data
    ln -sfn /usr/lib/uml/modules/* lib/modules
    [ ! -e "$directory/volume" ] || install -D "$directory/volume" usr/lib/ocf/resource.d/lab/volume
    cp "$directory/corosync.conf" etc/corosync
    mount -t proc new proc
    mount -t sysfs new sys
    mount -t devtmpfs new dev
    mount -t tmpfs new run
    mount -t tmpfs new tmp
    mkdir -p ".$directory"
    mount --bind "$directory" ".$directory"
    exec chroot . "$directory/init"
fi
export PATH=/usr/sbin:/usr/bin:/sbin:/bin
say() { echo "[$(cut -d' ' -f1 /proc/uptime)] $*"; }

# Waits until a command succeeds.
wait_until() {
    what=$1
    shift
    for _ in $(seq 100); do
        "$@" >/dev/null 2>&1 && say "$what" && return
        sleep 0.3
    done
    say "it did not happen: $what"
    keys $path_of_beta
    on beta systole status
    exec poweroff -f
}

# Two disks in the memory of a target.
ip link set lo up
modprobe -a target_core_file iscsi_target_mod iscsi_tcp sd_mod sg veth bridge
mkdir -p /run/lock/iscsi
mount -t configfs new /sys/kernel/config
cd /sys/kernel/config/target || exit
target=iqn.2026-01.org.example:disks
group=iscsi/$target/tpgt_1
mkdir -p "$group/np/0.0.0.0:3260"
for disk in 0 1; do
    truncate -s 16M /tmp/disk$disk
    mkdir -p core/fileio_$disk/disk
    echo "fd_dev_name=/tmp/disk$disk,fd_dev_size=16777216,fd_buffered_io=1" \
        >core/fileio_$disk/disk/control
    echo disk$disk >core/fileio_$disk/disk/wwn/vpd_unit_serial
    echo 1 >core/fileio_$disk/disk/enable
    mkdir "$group/lun/lun_$disk"
    ln -s core/fileio_$disk/disk "$group/lun/lun_$disk/disk"
done
echo 0 >"$group/attrib/authentication"
echo 1 >"$group/attrib/generate_node_acls"
echo 0 >"$group/attrib/demo_mode_write_protect"
echo 1 >"$group/enable"
cd /
# Connects an initiator of this name by an address of the target, which gives it both disks.
connect() { iscsistart -i "iqn.2026-01.org.example:$1" -t $target -g 1 -a "$2" >/dev/null; }
