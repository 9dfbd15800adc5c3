# shellcheck shell=sh disable=SC2034,SC2154
# Sourced by node.sh in a guest with DRBD. `packages`, on the kernel's command line, is where the lab's packages are
# unpacked. DRBD's kernel module calls its handlers by fixed paths, so the package and the tools are laid over /usr and
# /etc, in memory. What a node needs after a power cut is on its host's disk.
umount /var/lib/pacemaker /var/lib/corosync /var/log
mount -t devtmpfs new /dev
ln -s /proc/self/fd /dev/fd
insmod "$(find /usr/lib/uml/modules -name overlay.ko)"
for place in usr etc; do
    mkdir -p "/run/$place/upper" "/run/$place/work"
    mount -t overlay new "/$place" \
        -o "lowerdir=$packages/drbd-utils/$place:/$place,upperdir=/run/$place/upper,workdir=/run/$place/work"
done
cp -a "$packages/drbd-utils/sbin" "$packages/drbd-utils/lib" /usr
cp -a --remove-destination "$HA_SBIN_DIR"/* /usr/sbin
mkdir -p /run/lock /usr/lib/modules /var/lib/lab/drbd.d
ln -sfn /usr/lib/uml/modules/* /usr/lib/modules
cp /etc/drbd.d/global_common.conf /var/lib/lab/drbd.d
mount --bind /var/lib/lab/drbd.d /etc/drbd.d
mount -t hostfs none /etc/corosync -o /etc/corosync

# The network of the BMCs.
ip address add "10.77.1.$((150 + ${address##*.}))/24" dev eth1
ip link set eth1 up
daemon="sh /etc/pacemaker/daemon"
pause=0.5
