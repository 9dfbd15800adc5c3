#!/bin/sh
# The first process of a guest with Debian's NFS server and systemd. It does what the manual says, and tries the
# server as a client. On the kernel's command line, `directory` names a directory that outlives the guest, and `packages`
# is where the lab's packages are unpacked. The guest's disk is that of the recipe.
say() { echo "[$(cut -d' ' -f1 /proc/uptime)] $*"; }
if [ $$ = 1 ] && [ ! -e /inside ]; then
    # All changes go to memory, not to this machine.
    mount -t proc proc /proc
    mount -t tmpfs new /run
    insmod "$(find /usr/lib/uml/modules -name overlay.ko)"
    mkdir /run/upper /run/work /run/root
    mount -t overlay new -o lowerdir=/,upperdir=/run/upper,workdir=/run/work /run/root
    cd /run/root || exit
    touch inside
    # Otherwise systemd takes the guest for a container.
    rm -f .dockerenv
    for package in keyutils libnfsidmap1 libwrap0 nfs-common nfs-kernel-server rpcbind; do
        for place in bin etc lib sbin usr var; do
            [ ! -d "$packages/$package/$place" ] || cp -a "$packages/$package/$place/." $place/
        done
    done
    mkdir -p lib/modules etc/corosync etc/nfs.conf.d
    ln -sfn /usr/lib/uml/modules/* lib/modules
    ln -s "$directory/systole" usr/sbin/systole
    cp "$directory/corosync.conf" etc/corosync
    # What the packages do when they are installed.
    touch etc/exports
    # With this file and no policy, systemd cannot start some services.
    rm -f etc/selinux/config
    cp usr/share/nfs-common/conffiles/*.conf etc
    echo "statd:x:5010:65534::/var/lib/nfs:/usr/sbin/nologin" >>etc/passwd
    echo "_rpc:x:5011:65534::/run/rpcbind:/usr/sbin/nologin" >>etc/passwd
    # Nothing else of this machine is started.
    cat >etc/systemd/system/story.service <<END
[Unit]
DefaultDependencies=no
Wants=rpcbind.socket
After=rpcbind.socket
[Service]
Environment=directory=$directory
ExecStart=/bin/sh $directory/init
StandardOutput=file:$directory/story
StandardError=inherit
END
    mount -t proc new proc
    mount -t sysfs new sys
    mount -t devtmpfs new dev
    mount -t tmpfs new run
    mount -t tmpfs new tmp
    mkdir -p ".$directory"
    mount --bind "$directory" ".$directory"
    exec chroot . /usr/bin/env SYSTEMD_GENERATOR_PATH=/run/none SYSTEMD_LOG_TARGET=null \
        /lib/systemd/systemd --system --unit=story.service --show-status=no
fi

export PATH=/usr/sbin:/usr/bin:/sbin:/bin
hostname alpha
ldconfig
install -d -o _rpc /run/rpcbind
# A generator of nfs-common does this, but there are none here.
modprobe sunrpc
mkdir /run/rpc_pipefs
mount -t rpc_pipefs sunrpc /run/rpc_pipefs
chown -R statd /var/lib/nfs/sm /var/lib/nfs/sm.bak /var/lib/nfs/state
for place in /var/lib/pacemaker /var/lib/corosync /var/log; do
    mkdir -p "$place"
    mount -t tmpfs new "$place"
done
ip link set lo up
ip link add eth0 type veth peer name eth1
ip address add 10.77.0.1/24 dev eth0
ip link set eth0 up
ip link set eth1 up
mkdir -p /dev/disk/by-id /var/lib/pacemaker/cib
ln -s /dev/ubda /dev/disk/by-id/wwn-0x6001405b
mkfs.ext4 -q /dev/ubda
sh -exc "$(cat "$directory/prepare")"
# For the server, root on a client is nobody in particular.
mount /dev/ubda /srv/nfs && chmod 1777 /srv/nfs/share && umount /srv/nfs
cp "$directory/cib.xml" /var/lib/pacemaker/cib
say "the disk is prepared"
systole daemon >"$directory/log" 2>&1 &

until mount -t nfs 10.77.0.102:/srv/nfs/share /mnt 2>/dev/null; do sleep 1; done
echo "from a client" >/mnt/file
say "the disk has: $(cat /srv/nfs/share/file)"
umount /mnt
systole node standby alpha --wait=300
mountpoint -q /srv/nfs || say "the disk is free for another node"
# There is nothing to be kept, and nothing to wait for.
exec poweroff -f --no-sync
