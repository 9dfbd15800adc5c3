# Two hosts, alpha and beta, share the disks. Each has a network, mounts, a name and an iSCSI initiator of its
# own. alpha can be cut off from the network, and keeps its path to the disks then. Their logs are in the directory.
#
# On the kernel's command line, the hosts in `debian` have Debian's fence agents. With `until=fenced` the guest
# ends before alpha returns, and with `paths=2` beta has two paths to the first disk, one of which fails.
connect alpha 127.0.0.1
connect beta 127.0.0.2
while [ ! -b /dev/sdd ]; do sleep 0.1; done
mkfs.ext4 -q /dev/sda
first_of_beta="8 32"
path_of_beta=c
if [ "$(argument paths)" = 2 ]; then
    connect beta 127.0.0.3
    while [ ! -b /dev/sde ]; do sleep 0.1; done
    modprobe -a dm-multipath dm-round-robin
    dmsetup create first --uuid mpath-first --noudevsync \
        --table "0 32768 multipath 0 0 1 1 round-robin 0 2 1 8:32 1 8:64 1"
    path_of_beta=e
    first_of_beta=$(dmsetup info --columns --noheadings --separator ' ' -o major,minor first)
fi
say "two hosts share two disks"

# The hosts. The disks are sda and sdb to alpha, sdc and sdd (and sde and sdf) to beta.
[ ! -e "$directory/start-corosync" ] || export starter="$directory/start-corosync"
cat >/tmp/boot <<'END'
hostname "$1"
for place in /run /dev/shared /usr/local/sbin /var/lib/pacemaker /var/lib/corosync /var/log; do
    mkdir -p "$place"
    mount -t tmpfs new "$place"
done
mknod /dev/shared/first b $2
mknod /dev/shared/second b $3
[ -z "$4" ] || cp "$4" /usr/local/sbin
[ -z "$starter" ] || . "$starter"
systole daemon ${starter:+--on-corosync}
echo "the daemon has ended with $?"
exec sleep infinity
END
boot() {
    agent=
    case ,$(argument debian), in *,"$1",*) agent=$packages/fence-agents/usr/sbin/fence_scsi ;; esac
    nsenter --net="/run/netns/$1" unshare -m -u sh /tmp/boot "$1" "$2" "$3" "$agent" \
        >"$directory/$1.log" 2>&1 &
    echo $! >"/tmp/$1.pid"
}
on() {
    host=$1
    shift
    nsenter -m -u -n -r -w -t "$(cat "/tmp/$host.pid")" "$@"
}
has_mounted() { grep -q /srv/data "/proc/$(cat "/tmp/$1.pid")/mountinfo"; }
keys() { sg_persist --in --read-keys "/dev/sd$1" | grep -o '0x[0-9a-f]\{8\}$' | sort; }
has_keys() { [ "$(keys "$1" | wc -w)" = "$2" ]; }
logged() { grep -q "$2" "$directory/$1.log"; }

ip link add switch up type bridge
number=0
for host in alpha beta; do
    number=$((number + 1))
    ip netns add $host
    ip link add $host type veth peer name eth0 netns $host
    ip link set $host master switch up
    ip -n $host link set lo up
    ip -n $host address add 10.0.0.$number/24 dev eth0
    ip -n $host link set eth0 up
done
boot alpha "8 0" "8 16"
boot beta "$first_of_beta" "8 48"
wait_until "the cluster has quorum" logged beta "with quorum"
on beta cibadmin --replace --xml-file "$directory/cib.xml"
on beta systole stonith create scsi fence_scsi devices=/dev/shared/first key_value=id "pcmk_host_list=alpha beta"
wait_until "alpha has mounted the disk" has_mounted alpha
echo "registered at that time:" $(cat /tmp/keys-alpha)
echo "written by alpha" | on alpha dd of=/srv/data/file conv=fsync status=none

[ "$(argument paths)" != 2 ] || echo offline >/sys/block/sdc/device/state
# A running daemon would notice its fence, and unmount the disk.
pkill -STOP -P "$(cat /tmp/alpha.pid)"
ip link set alpha nomaster
wait_until "beta has mounted the disk" has_mounted beta
echo "registered now:" $(keys $path_of_beta)
on beta cat /srv/data/file
on beta fsfreeze --freeze /srv/data
cp /tmp/disk0 /run
has_mounted alpha && say "alpha still writes"
on alpha dd if=/dev/urandom of=/srv/data/file bs=4k count=9 conv=notrunc,fsync
on alpha dd if=/dev/urandom of=/srv/data/new bs=4k count=9 conv=fsync
on alpha dd if=/dev/urandom of=/dev/shared/first bs=64k oflag=direct
on alpha dd if=/dev/urandom of=/dev/shared/first bs=64k conv=fsync
cmp /tmp/disk0 /run/disk0 && say "nothing of it has arrived"
on beta fsfreeze --unfreeze /srv/data
echo "written by beta" | on beta dd of=/srv/data/file conv=fsync status=none
[ "$(argument until)" != fenced ] || exec poweroff -f

# What a watchdog daemon asks, by the files that either agent leaves.
for host in alpha beta; do
    on $host python3 "$packages/fence-agents/usr/share/cluster/fence_scsi_check" test
    echo "fence_scsi_check on $host: $?"
done

pkill -CONT -P "$(cat /tmp/alpha.pid)"
wait_until "alpha has left" logged alpha "the daemon has ended with 100"
ip link set alpha master switch
has_mounted alpha || say "alpha has let go of the disk"
on alpha systole daemon ${starter:+--on-corosync} >>"$directory/alpha.log" 2>&1 &
wait_until "alpha has mounted the disk again" has_mounted alpha
echo "registered now:" $(cat /tmp/keys-alpha)
on alpha cat /srv/data/file

on beta crm_resource --resource scsi --set-parameter devices \
    --parameter-value /dev/shared/first,/dev/shared/second
wait_until "both hosts are registered with the disk that was added" has_keys d 2
wait_until "alpha has the disk after that" has_mounted alpha
exec poweroff -f
