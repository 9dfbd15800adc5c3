#!/bin/sh
# Usage: system.sh IMAGE
# Installs Debian 13 in a disk image, as the common base of the reference site's hosts. Only the steps that need a
# mirror or take long are here; install.sh adds the rest for each run.
set -eu
image=$1
tree=$image.tree

# The guests reach no mirror, so the image also has what the tutorial installs.
system="systemd-sysv systemd-timesyncd dbus udev kmod libpam-systemd login locales tzdata e2fsprogs"
tools="iproute2 iputils-ping iptables procps psmisc openssh-server sudo curl busybox-static less"
networks="network-manager firewalld netplan.io ufw"
selinux="policycoreutils policycoreutils-python-utils selinux-utils auditd"
services="nginx postgresql podman crun netavark aardvark-dns resource-agents pacemaker-resource-agents logrotate"
applications="drbd-utils lvm2 docker.io docker-cli docker-compose"

rm -rf --one-file-system "$tree" "$image.new"

# Docker changes the firewall for Podman too, so only the tests that need it enable it. Each host enables its own
# network manager and firewall. With a configuration but no policy, some programs would take SELinux for enabled.
optional="docker.service docker.socket containerd.service NetworkManager.service firewalld.service auditd.service"
mmdebstrap --mode=unshare --quiet --variant=apt --dpkgopt=force-unsafe-io \
    --include="$system $tools $networks $selinux $services $applications" \
    --chrooted-customize-hook='localedef -i de_DE -f UTF-8 de_DE.UTF-8' \
    --chrooted-customize-hook="systemctl --quiet disable $optional audit-rules.service" \
    --chrooted-customize-hook='rm -f /etc/selinux/config' \
    trixie "$tree"

mkfs.ext4 -qF -d "$tree" "$image.new" 6G >/dev/null
rm -rf --one-file-system "$tree"
mv "$image.new" "$image"
