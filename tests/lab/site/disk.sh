#!/bin/sh
# Usage: disk.sh IMAGE DISK NUMBER FILES PACKAGE...
# Makes the root disk of a host of the reference site from the common image. FILES is a directory with install.sh and
# what that reads. The packages are only copied to /root. Needs a mount namespace of its own.
set -eu
image=$1
disk=$2
number=$3
files=$4
shift 4

cp --sparse=always "$image" "$disk"
root=$disk.mounted
mkdir "$root"
mount -o loop "$disk" "$root"

mkdir -p "$root/usr/lib/modules"
cp -a /usr/lib/uml/modules/* "$root/usr/lib/modules"
cp -r "$files" "$root/root/site"
cp "$@" "$root/root"
env -i PATH=/usr/sbin:/usr/bin chroot "$root" sh /root/site/install.sh "$number"

umount "$root"
rmdir "$root"
