# shellcheck shell=sh disable=SC2034,SC2154
# Sourced by a guest whose watchdog the cluster arms. It has no configuration for one, and with the file
# `no-softdog` no driver either.
ip address add "10.77.1.$((150 + ${address##*.}))/24" dev eth1
ip link set eth1 up
if [ ! -e /var/lib/lab/no-softdog ]; then
    insmod "$(find /usr/lib/uml/modules -name softdog.ko)" nowayout=0
fi

# As the unit does.
supervise() {
    until systole daemon; do
        [ $? != 100 ] || break
        sleep 0.1
    done
}
daemon=supervise pause=0.3
