#!/bin/sh
# Usage: selinux.sh NUMBER MODULE...
# Runs after install.sh, and makes the host enforce the policy in these modules. It only writes files: the guest's own
# kernel loads them.
set -eu
number=$1
shift
contexts=/etc/selinux/targeted/contexts

# Podman gives each container two of these categories. The stub has the first.
{
    seq -f '(category c%g)' 1023
    echo "(categoryorder ($(seq -s ' ' -f c%g 0 1023)))"
} >/tmp/categories.cil

mkdir -p $contexts /var/lib/containers
printf 'SELINUX=enforcing\nSELINUXTYPE=targeted\n' >/etc/selinux/config
# The guests' kernel is older than Debian 13's tools.
echo 'policy-version = 33' >>/etc/selinux/semanage.conf
semodule --noreload --install "$@" /tmp/categories.cil
rm /tmp/categories.cil

echo '<busconfig><selinux/></busconfig>' >$contexts/dbus_contexts
echo 'system_r:unconfined_t:s0' >$contexts/failsafe_context
echo 'system_r:unconfined_t:s0 system_r:unconfined_t:s0' >$contexts/default_contexts
cat >$contexts/lxc_contexts <<'END'
process = "system_u:system_r:container_t:s0"
file = "system_u:object_r:container_file_t:s0"
ro_file = "system_u:object_r:container_ro_file_t:s0"
END

# One server logs denials as RHEL does, and the other hosts in the kernel's log.
[ "$number" != 1 ] || systemctl --quiet enable auditd.service
echo 'kernel.printk_ratelimit = 0' >/etc/sysctl.d/denials.conf

setfiles -F -m $contexts/files/file_contexts /
