#!/bin/sh
# Usage: install.sh NUMBER
# Runs in the root file system of a host of the reference site, before its first boot. It sets the host up as an
# administrator would have, long before the cluster: hosts 1 and 2 are untidy servers that differ, and 3 is the witness.
set -eu
number=$1

set_up_system() {
    echo "node$number" >/etc/hostname
    printf '127.0.0.1 localhost\n10.77.0.1 node1\n10.77.0.2 node2\n10.77.0.3 node3\n' >/etc/hosts
    : >/etc/resolv.conf
    printf '%032d\n' "$number" >/etc/machine-id
    echo '/dev/ubda / ext4 defaults 0 0' >/etc/fstab

    # The lab has no terminals and no mirror, and the others only take processor time.
    systemctl --quiet mask getty.target apt-daily.timer apt-daily-upgrade.timer e2scrub_reap.service ldconfig.service \
        systemd-hwdb-update.service systemd-journal-catalog-update.service
    systemctl --quiet enable systemd-networkd.service
}

# Lets root log in from any host with the site's key, and runs the scripts that tests send to port 99.
set_up_access() {
    install -d -m 700 /root/.ssh
    install -m 600 /root/site/id_ed25519 /root/.ssh/id_ed25519
    install -m 600 /root/site/id_ed25519.pub /root/.ssh/authorized_keys
    echo "* $(cat /etc/ssh/ssh_host_ed25519_key.pub)" >/root/.ssh/known_hosts

    cat >/etc/systemd/system/lab-shell.service <<'END'
[Unit]
After=multi-user.target
[Service]
User=root
WorkingDirectory=/root
ExecStart=/usr/bin/busybox nc -ll -p 99 -e /usr/bin/env --default-signal bash --login
[Install]
WantedBy=multi-user.target
END
    systemctl --quiet enable lab-shell.service
}

# Usage: network FILE LINE...
network() {
    file=/etc/systemd/network/$1
    shift
    printf '%s\n' "$@" >"$file"
}

# Usage: card INDEX NAME
card() {
    network "10-$2.link" '[Match]' "OriginalName=eth$1" '[Link]' "Name=$2"
}

# Usage: set_up_network CARD CARD MANAGEMENT-CARD BOND VLAN BRIDGE
# The cluster and its clients are in VLAN 40. The BMCs are reached through the third card, with a second routing table.
set_up_network() {
    card 0 "$1"
    card 1 "$2"
    card 2 "$3"

    network "20-$4.netdev" '[NetDev]' "Name=$4" Kind=bond '[Bond]' Mode=active-backup MIIMonitorSec=100ms
    network "20-$5.netdev" '[NetDev]' "Name=$5" Kind=vlan '[VLAN]' Id=40
    network "20-$6.netdev" '[NetDev]' "Name=$6" Kind=bridge "MACAddress=$(cat /root/site/mac)"

    network 30-cards.network '[Match]' "Name=$1 $2" '[Network]' "Bond=$4"
    network 30-bond.network '[Match]' "Name=$4" '[Network]' "VLAN=$5" LinkLocalAddressing=no
    network 30-vlan.network '[Match]' "Name=$5" '[Network]' "Bridge=$6"
    network 30-bridge.network '[Match]' "Name=$6" '[Network]' IPv6AcceptRA=no \
        "Address=10.77.0.$number/24" "Address=fd77::$number/64" Gateway=10.77.0.4
    network 30-management.network '[Match]' "Name=$3" '[Network]' IPv6AcceptRA=no "Address=10.77.1.15$number/24" \
        '[Route]' Gateway=10.77.1.104 Table=100 \
        '[RoutingPolicyRule]' "From=10.77.1.15$number" To=192.0.2.0/24 Table=100
}

# Usage: set_up_firewall PROTOCOL:PORT...
# Opens only these ports, which the tutorial lists, and those of the lab. The kernel has no nftables for IP.
set_up_firewall() {
    update-alternatives --quiet --set iptables /usr/sbin/iptables-legacy
    update-alternatives --quiet --set ip6tables /usr/sbin/ip6tables-legacy
    mkdir -p /etc/containers/containers.conf.d
    printf '[network]\nfirewall_driver = "iptables"\n' >/etc/containers/containers.conf.d/firewall.conf

    {
        printf '%s\n' '*filter' ':INPUT DROP' '-A INPUT -i lo -j ACCEPT'
        echo '-A INPUT -m conntrack --ctstate ESTABLISHED,RELATED -j ACCEPT'
        for port in icmp: ipv6-icmp: tcp:22 tcp:99 "$@"; do
            port_number=${port#*:}
            echo "-A INPUT -p ${port%:*} ${port_number:+--dport $port_number} -j ACCEPT"
        done
        echo COMMIT
    } | tee /etc/iptables/rules.v4 >/etc/iptables/rules.v6
}

add_habits() {
    echo LANG=de_DE.UTF-8 >/etc/locale.conf
    ln -sf /usr/share/zoneinfo/Europe/Berlin /etc/localtime

    echo 'UMASK 077' >>/etc/login.defs
    echo 'umask 077' >/etc/profile.d/umask.sh

    cat >>/etc/fstab <<'END'
tmpfs /tmp tmpfs noexec,nosuid,nodev,mode=1777 0 0
tmpfs /srv/Gemeinsame\040Daten tmpfs size=1m 0 0
END
    echo 'softdog' >/etc/modules-load.d/watchdog.conf
    echo 'options softdog nowayout=0' >/etc/modprobe.d/watchdog.conf
}

# Interfaces, routes, processes and a container that have nothing to do with the cluster.
add_neighbours() {
    install /root/site/neighbours.sh /usr/local/sbin/neighbours
    cat >/etc/systemd/system/neighbours.service <<'END'
[Unit]
After=network.target
[Service]
Type=oneshot
RemainAfterExit=yes
ExecStart=/usr/local/sbin/neighbours
[Install]
WantedBy=multi-user.target
END
    cat >/etc/systemd/system/old-backup.service <<'END'
[Unit]
Description=Sicherung für das Büro
[Service]
ExecStart=/opt/removed/backup
[Install]
WantedBy=multi-user.target
END
    systemctl --quiet enable neighbours.service old-backup.service

    # The files of an image whose web server answers with the host's name.
    mkdir -p /root/web/bin /root/web/www
    cp /usr/bin/busybox /root/web/bin
    for program in sh httpd sleep true; do
        ln -s busybox "/root/web/bin/$program"
    done
    printf '#!/bin/sh\nhttpd -p 80 -h /www\ntrap exit TERM\nwhile :; do sleep 600 & wait; done\n' >/root/web/bin/serve
    chmod +x /root/web/bin/serve
    echo "container on node$number" >/root/web/www/index.html
}

# Packages were installed in another order here, so the same users have other numbers.
renumber_users() {
    old_group=$(id -g postgres)
    groupmod --gid 626 postgres
    usermod --uid 626 postgres
    chown -R postgres /etc/postgresql /var/lib/postgresql /var/log/postgresql
    find /etc /var -xdev -gid "$old_group" -exec chgrp --no-dereference postgres {} +

    old_user=$(id -u hacluster)
    old_group=$(id -g hacluster)
    groupmod --gid 689 haclient
    usermod --uid 689 hacluster
    find /etc /var -xdev -uid "$old_user" -exec chown --no-dereference hacluster {} +
    find /etc /var -xdev -gid "$old_group" -exec chgrp --no-dereference haclient {} +
}

set_up_server() {
    set_up_firewall tcp:80 tcp:5405 udp:5405 tcp:5432
    add_habits
    add_neighbours
}

set_up_system
set_up_access
case $number in
1)
    set_up_network eno1 eno2 eno3 bond0 bond0.40 br0
    set_up_server
    ;;
2)
    set_up_network enp3s0f0 enp3s0f1 enp5s0 lag0 vlan40 vmbr0
    set_up_server
    renumber_users
    ;;
3)
    set_up_network ens18 ens19 ens20 bond0 bond0.40 br0
    set_up_firewall tcp:5403
    systemctl --quiet disable nginx.service postgresql.service
    ;;
esac
rm -r /root/site
