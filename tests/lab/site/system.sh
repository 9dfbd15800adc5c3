#!/bin/sh
# Usage: system.sh IMAGE
# Installs Debian 13 in a disk image, as the common base of the reference site's hosts. Only the steps that need a
# mirror or take long are here; install.sh adds the rest for each run.
set -eu
image=$1
tree=$image.tree

# The guests reach no mirror, so the image also has what the tutorial installs.
system="systemd-sysv systemd-timesyncd dbus udev kmod libpam-systemd login locales tzdata e2fsprogs"
tools="iproute2 iputils-ping iptables iptables-persistent procps psmisc openssh-server curl busybox-static less"
services="nginx postgresql podman crun netavark aardvark-dns resource-agents pacemaker-resource-agents logrotate"
applications="drbd-utils lvm2 docker.io docker-cli docker-compose"

rm -rf --one-file-system "$tree" "$image.new"

# Docker changes the firewall for Podman too, so only the tests that need it enable it.
mmdebstrap --mode=unshare --quiet --variant=apt --dpkgopt=force-unsafe-io \
    --include="$system $tools $services $applications" \
    --chrooted-customize-hook='localedef -i de_DE -f UTF-8 de_DE.UTF-8' \
    --chrooted-customize-hook='systemctl --quiet disable docker.service docker.socket containerd.service' \
    trixie "$tree"

mkfs.ext4 -qF -d "$tree" "$image.new" 6G >/dev/null
rm -rf --one-file-system "$tree"
mv "$image.new" "$image"
