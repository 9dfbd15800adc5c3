#!/bin/sh
# Installs or removes Systole's SELinux policy module, and relabels the files that it covers.
set -eu

case "${1-}" in
install) set -- --install /usr/share/selinux/packages/systole.cil ;;
remove) set -- --remove systole ;;
relabel) set -- ;;
*)
    echo "usage: $0 install | remove | relabel" >&2
    exit 64
    ;;
esac

if [ ! -s /etc/selinux/config ] || ! command -v semodule >/dev/null; then
    exit 0
fi

# The module is also stored while SELinux is disabled, because it may be enabled later. Priority 200 is
# the convention for packages: an administrator's module of the same name overrides it.
if [ $# -gt 0 ] && ! semodule --noreload --priority 200 "$@"; then
    echo "Cannot ${1#--} the SELinux module systole. Correct the error above, and run 'semodule --priority 200 $*'." >&2
    exit 1
fi

if selinuxenabled; then
    [ $# -eq 0 ] || load_policy
    restorecon -iR /usr/sbin/systole /usr/lib/systemd/system/systole*.service /run/systole \
        /var/lib/pacemaker/bundles /var/log/pacemaker/bundles
fi
