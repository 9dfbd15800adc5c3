# A cluster of which only alpha runs. It has two paths to the first disk, with a multipathd; beta, which is lost, has
# another one that multipathd ignores.
for package in kpartx libaio1 libjson-c5 liburcu8 multipath-tools udev; do
    for place in bin lib sbin; do
        [ ! -d "$packages/$package/$place" ] || cp -a "$packages/$package/$place/." "/usr/$place/"
    done
    cp -a "$packages/$package/usr/." /usr/
done
ldconfig
connect alpha 127.0.0.1
connect alpha 127.0.0.2
connect beta 127.0.0.3
while [ ! -b /dev/sdf ]; do sleep 0.1; done
modprobe -a dm-multipath dm-service-time
cat >/etc/multipath.conf <<'END'
defaults {
    user_friendly_names yes
    find_multipaths no
    reservation_key 0x1
}
blacklist {
    devnode "^(ubd|loop|sd[bdef])"
}
END
/usr/lib/systemd/systemd-udevd --daemon
udevadm trigger --action=add
udevadm settle
multipathd -d -v2 >"$directory/multipathd.log" 2>&1 &
while [ ! -b /dev/mapper/mpatha ]; do sleep 0.3; done
multipath -ll
sg_persist --out --register-ignore --param-sark=0x2 /dev/sde

hostname alpha
for place in /var/lib/pacemaker /var/lib/corosync /var/log; do
    mkdir -p "$place"
    mount -t tmpfs new "$place"
done
cp "$packages/fence-agents/usr/sbin/fence_mpath" /usr/sbin
systole daemon >"$directory/alpha.log" 2>&1 &
while ! systole cluster status >/dev/null 2>&1; do sleep 0.3; done
systole --force stonith create disks fence_mpath devices=/dev/mapper/mpatha \
    pcmk_host_argument=key "pcmk_host_map=alpha:1;beta:2" meta provides=unfencing
systole resource create web ocf:systole:dummy
while ! crm_resource -W -r web 2>&1 | grep "is running on"; do sleep 0.3; done
systole stonith history

echo "registered:" $(mpathpersist -i -k /dev/mapper/mpatha | grep -o '0x[0-9a-f]*$')
writes() { echo new | dd of="$1" conv=fsync status=none; }
writes /dev/sde || say "beta can no longer write"
writes /dev/mapper/mpatha && say "alpha can write"
echo offline >/sys/block/sda/device/state
writes /dev/mapper/mpatha && say "alpha can write by the path that is left"
exec poweroff -f
