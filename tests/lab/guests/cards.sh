# shellcheck shell=sh disable=SC2034,SC2154
# Sourced by node.sh. Makes the card of node1 the port of a bond, and that of node2 the port of a bridge. Unlike the
# veth of a namespace host, a guest's card has no link kind, like a real one.
mkdir -p /run/modules/lib
ln -s /usr/lib/uml/modules /run/modules/lib/modules
modprobe --dirname /run/modules --all bonding bridge vrf

case $host in
node1) kind="bond mode active-backup miimon 100" ;;
*) kind=bridge ;;
esac
ip -batch - <<END
address flush dev eth0
link set eth0 down
link add lan0 type $kind
link set eth0 master lan0
link set eth0 up
link set lan0 up
address add $address/24 dev lan0
END
pause=0.3
