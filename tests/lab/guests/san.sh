# shellcheck shell=sh disable=SC2034,SC2154
# Sourced by the guests of a small SAN. The host `array` exports two disks on two ports, and forgets all registrations
# when it restarts. The nodes have them as /dev/mapper/disk0 and disk1. The test starts the daemons.
daemon=true pause=0.5
target=iqn.2026-01.org.example:array

# All changes go to memory, not to this machine.
insmod "$(find /usr/lib/uml/modules -name overlay.ko)"
for place in usr etc; do
    mkdir -p /run/upper/$place /run/work/$place
    mount -t overlay new -o lowerdir=/$place,upperdir=/run/upper/$place,workdir=/run/work/$place /$place
done
mkdir -p /lib/modules /etc/target/pr /etc/target/alua /etc/iscsi /run/lock/iscsi /dev/shm
ln -sfn /usr/lib/uml/modules/* /lib/modules
mount -t tmpfs new /dev/shm
ip link set eth1 up

export_disks() {
    modprobe -a target_core_file iscsi_target_mod
    mount -t configfs new /sys/kernel/config
    cd /sys/kernel/config/target || exit
    for disk in 0 1; do
        store=core/fileio_$disk/disk
        mkdir -p $store
        echo "fd_dev_name=/var/lib/lab/disk$disk,fd_dev_size=16777216,fd_buffered_io=1" >$store/control
        echo abcdef0$disk >$store/wwn/vpd_unit_serial
        echo 1 >$store/enable
    done

    for port in 1 2; do
        group=iscsi/$target/tpgt_$port
        for disk in 0 1; do
            mkdir -p $group/lun/lun_$disk
            ln -s core/fileio_$disk/disk $group/lun/lun_$disk/disk
        done
        echo 0 | tee $group/attrib/authentication >$group/attrib/demo_mode_write_protect
        echo 1 | tee $group/attrib/generate_node_acls $group/attrib/cache_dynamic_acls >/dev/null
        echo 1 >$group/enable
        ip address add 10.77.1.20$port/24 dev eth1
        mkdir $group/np/10.77.1.20$port:3260
    done
}

attach_disks() {
    for package in kpartx libaio1 libisns0 libjson-c5 libopeniscsiusr liburcu8 multipath-tools open-iscsi udev; do
        for place in bin lib sbin usr/lib; do
            [ ! -d "$packages/$package/$place" ] || cp -a "$packages/$package/$place/." "/usr/${place#usr/}/"
        done
    done
    ip address add "10.77.1.$((150 + ${address##*.}))/24" dev eth1
    modprobe -a iscsi_tcp sd_mod dm-multipath dm-service-time
    echo "InitiatorName=iqn.2026-01.org.example:$host" >/etc/iscsi/initiatorname.iscsi
    : >/etc/iscsi/iscsid.conf

    {
        printf 'defaults {\n find_multipaths no\n}\nblacklist {\n devnode "^(ubd|loop)"\n}\n'
        printf 'overrides {\n no_path_retry queue\n}\nmultipaths {\n'
        printf 'multipath {\n wwid 36001405abcdef0%s00000000000000000\n alias disk%s\n}\n' 0 0 1 1
        echo '}'
    } >/etc/multipath.conf
    /usr/lib/systemd/systemd-udevd --daemon
    iscsid
    for port in 1 2; do
        iscsiadm -m node -T $target -p 10.77.1.20$port -o new
        until iscsiadm -m node -T $target -p 10.77.1.20$port --login; do sleep 1; done
    done
    udevadm settle
    multipathd -d -v2 &
}

if [ "$host" = array ]; then export_disks; else attach_disks; fi
