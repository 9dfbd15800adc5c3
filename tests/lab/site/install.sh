#!/bin/sh
# Usage: install.sh NUMBER
# Runs in the root file system of a host of the reference site, before its first boot. It sets the host up as an
# administrator would have, long before the cluster: hosts 1 and 2 are untidy servers, and 3 is the witness.
# The first has the network manager and firewall of RHEL, and the others those of Ubuntu.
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
}

# Root cannot log in. An administrator can, from any host with the site's key, and may use sudo. The scripts that tests
# send to port 99 run under that sudo.
set_up_access() {
    useradd --create-home --shell /bin/bash admin
    install -d -o admin -g admin -m 700 ~admin/.ssh
    install -o admin -g admin -m 600 /root/site/id_ed25519 ~admin/.ssh/id_ed25519
    install -o admin -g admin -m 600 /root/site/id_ed25519.pub ~admin/.ssh/authorized_keys
    echo "* $(cat /etc/ssh/ssh_host_ed25519_key.pub)" >~admin/.ssh/known_hosts
    echo 'admin ALL=(ALL) NOPASSWD: ALL' >/etc/sudoers.d/admin
    chmod 440 /etc/sudoers.d/admin
    echo 'PermitRootLogin no' >/etc/ssh/sshd_config.d/hardening.conf

    cat >/etc/systemd/system/lab-shell.service <<'END'
[Unit]
After=multi-user.target
[Service]
User=admin
ExecStart=/usr/bin/sudo env --chdir=/root busybox nc -ll -p 99 -e /usr/bin/env --default-signal bash --login
[Install]
WantedBy=multi-user.target
END
    systemctl --quiet enable lab-shell.service
}

# Usage: name_cards NAME...
name_cards() {
    index=0
    for name; do
        printf '[Match]\nOriginalName=eth%s\n[Link]\nName=%s\n' $index "$name" >"/etc/systemd/network/10-$name.link"
        index=$((index + 1))
    done
}

# Usage: profile TYPE INTERFACE SETTING...
profile() {
    type=$1
    interface=$2
    shift 2
    file=/etc/NetworkManager/system-connections/$interface.nmconnection
    nmcli --offline connection add type "$type" con-name "$interface" ifname "$interface" "$@" >"$file"
    # A warning about the controller's profile, which nmcli cannot see offline, precedes the content.
    sed -i '/^Warning:/d' "$file"
    chmod 600 "$file"
}

# Usage: set_up_network_manager CARD CARD MANAGEMENT-CARD BOND VLAN BRIDGE
# The cluster and its clients are in VLAN 40. The BMCs are reached through the third card, with a second routing table.
set_up_network_manager() {
    name_cards "$1" "$2" "$3"

    profile ethernet "$1" controller "$4" port-type bond
    profile ethernet "$2" controller "$4" port-type bond
    profile bond "$4" bond.options mode=active-backup,miimon=100 ipv4.method disabled ipv6.method disabled
    profile vlan "$5" dev "$4" id 40 controller "$6" port-type bridge
    profile bridge "$6" bridge.stp no bridge.mac-address "$(cat /root/site/mac)" \
        ipv4.method manual ipv4.addresses "10.77.0.$number/24" ipv4.gateway 10.77.0.4 \
        ipv6.method manual ipv6.addresses "fd77::$number/64"
    profile ethernet "$3" ipv6.method link-local ipv4.method manual ipv4.addresses "10.77.1.15$number/24" \
        ipv4.routes '0.0.0.0/0 10.77.1.104 table=100' \
        ipv4.routing-rules "priority 100 from 10.77.1.15$number to 192.0.2.0/24 table 100"

    systemctl --quiet enable NetworkManager.service
}

# The same with netplan and systemd-networkd.
set_up_netplan() {
    name_cards "$1" "$2" "$3"

    mkdir -p /etc/netplan
    cat >/etc/netplan/50-server.yaml <<END
network:
  version: 2
  renderer: networkd
  ethernets:
    $1: {}
    $2: {}
    $3:
      accept-ra: false
      addresses: [10.77.1.15$number/24]
      routes: [{to: default, via: 10.77.1.104, table: 100}]
      routing-policy: [{from: 10.77.1.15$number, to: 192.0.2.0/24, table: 100}]
  bonds:
    $4:
      interfaces: [$1, $2]
      link-local: []
      parameters: {mode: active-backup, mii-monitor-interval: 100}
  vlans:
    $5: {id: 40, link: $4}
  bridges:
    $6:
      interfaces: [$5]
      macaddress: "$(cat /root/site/mac)"
      accept-ra: false
      addresses: [10.77.0.$number/24, "fd77::$number/64"]
      routes: [{to: default, via: 10.77.0.4}]
END
    chmod 600 /etc/netplan/50-server.yaml

    systemctl --quiet enable systemd-networkd.service
}

# The guests' kernel has no nftables for IP.
use_legacy_iptables() {
    update-alternatives --quiet --set iptables /usr/sbin/iptables-legacy
    update-alternatives --quiet --set ip6tables /usr/sbin/ip6tables-legacy
    mkdir -p /etc/containers/containers.conf.d
    printf '[network]\nfirewall_driver = "iptables"\n' >/etc/containers/containers.conf.d/firewall.conf
}

# Usage: set_up_firewalld PORT/PROTOCOL...
set_up_firewalld() {
    sed -i 's/^FirewallBackend=.*/FirewallBackend=iptables/' /etc/firewalld/firewalld.conf
    {
        echo '<zone>'
        for port; do
            echo "  <port port=\"${port%/*}\" protocol=\"${port#*/}\"/>"
        done
        echo '  <forward/>'
        echo '</zone>'
    } >/etc/firewalld/zones/public.xml

    systemctl --quiet enable firewalld.service
}

# Usage: set_up_ufw PORT/PROTOCOL...
# Writes what 'ufw allow' would. That command tries rules in the running kernel, which is not yet the guest's.
set_up_ufw() {
    for port; do
        allow_in_ufw user.rules ufw 0.0.0.0/0 "${port%/*}" "${port#*/}"
        allow_in_ufw user6.rules ufw6 ::/0 "${port%/*}" "${port#*/}"
    done

    # Published ports of containers are forwarded.
    sed -i 's/^DEFAULT_FORWARD_POLICY=.*/DEFAULT_FORWARD_POLICY="ACCEPT"/' /etc/default/ufw
    sed -i 's/^ENABLED=.*/ENABLED=yes/; s/^LOGLEVEL=.*/LOGLEVEL=off/' /etc/ufw/ufw.conf
}

# Usage: allow_in_ufw FILE CHAIN-PREFIX ANYWHERE PORT PROTOCOL
allow_in_ufw() {
    sed -i -e "/^### RULES ###/a ### tuple ### allow $5 $4 $3 any $3 in" \
        -e "/^### RULES ###/a -A $2-user-input -p $5 --dport $4 -j ACCEPT" "/etc/ufw/$1"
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
After=network.target firewalld.service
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

set_up_system
set_up_access
use_legacy_iptables

# The firewalls open only the lab's shell, and the ports that the tutorial lists.
case $number in
1)
    set_up_network_manager eno1 eno2 eno3 bond0 bond0.40 br0
    set_up_firewalld 99/tcp 22/tcp 80/tcp 5405/tcp 5405/udp 5432/tcp
    add_habits
    add_neighbours
    ;;
2)
    set_up_netplan enp3s0f0 enp3s0f1 enp5s0 lag0 vlan40 vmbr0
    set_up_ufw 99/tcp 22/tcp 80/tcp 5405/tcp 5405/udp 5432/tcp
    add_habits
    add_neighbours
    renumber_users
    ;;
3)
    set_up_netplan ens18 ens19 ens20 bond0 bond0.40 br0
    set_up_ufw 99/tcp 22/tcp 5403/tcp
    systemctl --quiet disable nginx.service postgresql.service
    ;;
esac

[ ! -d /root/site/policy ] || sh /root/site/selinux.sh "$number" /root/site/policy/*
rm -r /root/site
