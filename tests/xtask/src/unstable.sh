#!/bin/sh
# Usage: unstable.sh DIRECTORY PACKAGE PROGRAM
# Unpacks a package of Debian unstable with its libraries, and makes its program in usr/bin use those. The machine's own
# sources and packages stay as they are.
set -eu
to=$1
work=$to.new
rm -rf "$work"
mkdir -p "$work/lists/partial"
cd "$work"

# shellcheck disable=SC2016
mirror=$(apt-get indextargets --format '$(REPO_URI)' 'Label: Debian' | head -n 1)
echo "deb [signed-by=/usr/share/keyrings/debian-archive-keyring.gpg] $mirror sid main" >sources.list
: >status

unstable() {
    apt-get -qq -o "Dir::Etc::sourcelist=$work/sources.list" -o Dir::Etc::sourceparts=- \
        -o "Dir::State::lists=$work/lists" -o "Dir::State::status=$work/status" -o "Dir::Cache=$work" \
        -o APT::Sandbox::User=root -o Acquire::Languages=none \
        -o Acquire::IndexTargets::deb::DEP-11::DefaultEnabled=false "$@"
}
unstable update
# shellcheck disable=SC2046
unstable download "$2" $(unstable --simulate --no-install-recommends install "$2" | awk '$1 == "Inst" && $2 ~ /^z?lib/ { print $2 }')
for package in ./*.deb; do
    dpkg -x "$package" tree
done

# User-Mode Linux executes itself again, so it cannot be started through the loader.
libraries=$to/usr/lib/x86_64-linux-gnu
patchelf --set-interpreter "$libraries/ld-linux-x86-64.so.2" --force-rpath --set-rpath "$libraries" "tree/usr/bin/$3"

mv tree "$to"
rm -r "$work"
