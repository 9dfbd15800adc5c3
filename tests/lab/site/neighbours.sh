#!/bin/sh
# Runs at each boot of a server of the reference site, and adds what other tenants of a host leave there.
set -eu
latin_1=$(printf 'B\374ro')

ip -batch - <<END
link add can0 type vcan
link add trace0 type nlmon
link add tunnel6 type ip6gre local 2001:db8::1 remote 2001:db8::2
link add overlay0 type geneve id 7 remote 192.0.2.7
link add mesh0 type batadv
link add tenant up type vrf table 200
link add $latin_1 up master tenant type dummy
link set $latin_1 alias $latin_1
address add 198.51.100.1/24 dev $latin_1
address add 198.51.100.200 peer 198.51.100.201 dev $latin_1
route add default vrf tenant nexthop via 198.51.100.2 nexthop via 198.51.100.3
route add 203.0.113.0/25 vrf tenant via inet6 fe80::1 dev $latin_1
route add blackhole 203.0.113.128/25
END

# The kernel lists mount points and the names of processes as they are, whatever their encoding.
mkdir -p "/srv/$latin_1"
mount -t tmpfs -o size=1m "$latin_1" "/srv/$latin_1"
ln -sf /usr/bin/sleep "/run/$latin_1) Z (1"
"/run/$latin_1) Z (1" infinity &

podman image exists web:1 || tar -C /root/web -c . | podman import --quiet --change 'CMD ["serve"]' - web:1
podman run --detach --replace --name intranet --publish 8000:80 web:1
