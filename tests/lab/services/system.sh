#!/bin/sh
# Usage: system.sh DIRECTORY gate|all
# Installs a Debian 12 with real services and their clients, as the root file system of lab hosts. Nothing is installed,
# enabled or started on the machine itself.
set -eu
system=$1
tree=$system.new

packages="apt systemd dbus iproute2 procps curl nginx squid"
if [ "$2" = all ]; then
    packages="$packages apache2 haproxy postfix bind9 dnsmasq redis-server mariadb-server samba mosquitto"
    packages="$packages zabbix-server-pgsql postgresql"
    packages="$packages swaks bind9-dnsutils smbclient mosquitto-clients zabbix-agent"
    # The full run repeats some of the tests on Corosync.
    packages="$packages corosync"
fi

# The packages stay in apt's cache, so that a host can install them again.
rm -rf --one-file-system "$tree"
mmdebstrap --mode=unshare --quiet --variant=essential --dpkgopt=force-unsafe-io --aptopt='Acquire::Retries "3"' \
    --aptopt='APT::Keep-Downloaded-Packages "true"' --skip=cleanup/apt/cache,essential/unlink \
    --hook-dir=/usr/share/mmdebstrap/hooks/merged-usr --include="$packages" bookworm "$tree"

# These would start systemd's own services, some of which change the settings of the machine's kernel.
rm -r "$tree"/usr/lib/systemd/system/*.target.wants
# The machine's name servers are not part of the lab.
echo "nameserver 127.0.0.1" >"$tree/etc/resolv.conf"

rm -rf --one-file-system "$system"
mv "$tree" "$system"
