#!/bin/sh
# Creates the root disk of a server: `install.sh IMAGE PROGRAM PACKAGE_DIRECTORY...`. The disk holds what the packages
# and Systole add to this machine's files. See server.sh.
set -eu
image=$1 program=$2
shift 2
tree=$image.tree
mkdir -p "$tree/upper" "$tree/work" "$tree/containers"
cd "$tree/upper"
mkdir -p etc/lvm etc/containers etc/nfs.conf.d etc/systemd/system usr/sbin usr/lib/modules var/lib/drbd

for package in "$@"; do
    for place in etc usr var; do
        [ ! -d "$package/$place" ] || cp -a "$package/$place" .
    done
    for place in bin lib sbin; do
        [ ! -d "$package/$place" ] || cp -a "$package/$place" usr
    done
done

[ -e usr/sbin/systole ] || ln -s "$program" usr/sbin/systole
for name in $("$program" --tool-names); do
    # A lab on Corosync keeps its programs.
    case $name in corosync*) [ -z "${ON_COROSYNC-}" ] || continue ;; esac
    [ -e "usr/sbin/$name" ] || ln -s systole "usr/sbin/$name"
done

# What the NFS packages do when they are installed.
if [ -d usr/share/nfs-common ]; then
    touch etc/exports
    cp usr/share/nfs-common/conffiles/*.conf etc
    cp /etc/passwd etc
    echo "statd:x:5010:65534::/var/lib/nfs:/usr/sbin/nologin" >>etc/passwd
    echo "_rpc:x:5011:65534::/run/rpcbind:/usr/sbin/nologin" >>etc/passwd
    chown -R 5010 var/lib/nfs/sm var/lib/nfs/sm.bak var/lib/nfs/state
fi

# There is no udev, so LVM creates the device files itself.
cat >etc/lvm/lvm.conf <<'END'
activation { udev_sync = 0 udev_rules = 0 monitoring = 0 }
devices { obtain_device_list_from_udev = 0 filter = ["a|^/dev/ubd[b-z]|", "r|.*|"] }
END

# By default, MariaDB reserves more address space than a guest's process has.
mkdir -p etc/mysql/conf.d
printf '[mariadbd]\nloose-innodb_buffer_pool_size_max = 128M\n' >etc/mysql/conf.d/guest.cnf

# The kernel has no nftables for IP.
ln -s xtables-legacy-multi usr/sbin/iptables
ln -s xtables-legacy-multi usr/sbin/ip6tables

cat >etc/containers/containers.conf <<'END'
[engine]
cgroup_manager = "cgroupfs"
events_logger = "file"
runtime = "runc"
END

# With systemd, no other unit of this machine is started.
cat >etc/systemd/system/server.service <<'END'
[Unit]
DefaultDependencies=no
Wants=rpcbind.socket
After=rpcbind.socket
[Service]
ExecStart=/bin/sh /var/lib/lab/server.sh serve
StandardOutput=file:/dev/console
StandardError=inherit
TasksMax=infinity
END
for unit in sysinit.target network-online.target; do
    printf '[Unit]\nDefaultDependencies=no\n' >"etc/systemd/system/$unit"
done

mkfs.ext4 -q -E lazy_itable_init=0,lazy_journal_init=0 -d "$tree" "$image" 2G
rm -r "$tree"
