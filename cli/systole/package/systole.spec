# Builds from the tarball of 'cargo xtask package source', without network access. If the macro 'stage'
# is defined, packs the file trees that 'cargo xtask package' has prepared in that directory instead.
%bcond_without web
%bcond_with rustup

# The file trees have stripped programs and compressed man pages.
%global debug_package %{nil}
%global _build_id_links none
%global __os_install_post %{nil}
# Rust's linker cannot read GCC's LTO objects.
%global _lto_cflags %{nil}
# corosynclib remains the provider of the client libraries; ld.so.conf gives ours precedence.
%global __provides_exclude_from ^/usr/lib/systole/

# The versions that the tools report.
%global corosync_version 3.1.9
%global pacemaker_version 3.0.2

Name: systole
Version: @VERSION@
Release: 1%{?dist}
Summary: High-availability cluster resource manager with fencing
License: GPL-2.0-or-later
%if %{undefined stage}
Source0: systole-%{version}.tar.gz
BuildRequires: binutils, gcc, gzip
%if %{without rustup}
BuildRequires: cargo >= @RUST@, rust >= @RUST@
%endif
%endif
Requires: gnutls, systemd
Requires(preun): systemd
# As a mere suggestion, 'dnf autoremove' would remove agents that are in use.
Recommends: fence-agents-all
Recommends: iputils
Recommends: logrotate
Recommends: resource-agents
Provides: corosync = %{corosync_version}
Provides: pacemaker = %{pacemaker_version}
Provides: pacemaker-cli = %{pacemaker_version}
Provides: pacemaker-remote = %{pacemaker_version}
Provides: pcmk-cluster-manager = %{pacemaker_version}
# For booth.
Provides: pacemaker-ticket-support = 2.0
# RHEL 9's pcs requires versions below 3.
Provides: pacemaker-cli = 2.1.9
Provides: pcmk-cluster-manager = 2.1.9
# sbd and dlm need pacemaker-libs, which requires the schemas of exactly its own release. A capability
# without a version matches every release. Pacemaker's schemas cannot stay, because pcs validates our
# tools' output against the installed ones.
Provides: pacemaker-schemas
# Not Obsoletes, with which a routine update would replace the cluster stack.
Conflicts: corosync
Conflicts: pacemaker
Conflicts: pacemaker-cli
Conflicts: pacemaker-remote
Conflicts: pacemaker-schemas

%description
Systole keeps databases, virtual IP addresses and containers running on a
cluster of machines. It is a drop-in replacement for Pacemaker and
Corosync: it reads the same configuration, runs OCF and fence agents
unmodified, and provides the same tools, so that crmsh and pcs work on it.

Installing the package does not start any service.

%if %{undefined stage}
%prep
%setup -q

%build
cargo build --release --frozen %{?_smp_mflags} -p cli-systole -p membership-libraries %{?with_web:-p web-server}
%endif

%install
rm -rf trees
%if %{defined stage}
mkdir trees
cp -a "%{stage}/systole" %{?with_web:"%{stage}/systole-web"} trees
%else
cargo run --frozen %{?_smp_mflags} -p tests-xtask -- package stage --profile release --to trees
%endif
(
    # The trees have Debian's layout.
    cd trees/systole
    mv usr/lib/pacemaker usr/libexec/pacemaker
    rm usr/libexec/systole/guard-leftovers usr/libexec/systole/refuse-replacement
    rm -rf usr/lib/python3
    rm -rf etc/apt etc/needrestart usr/share/lintian ../systole-web/usr/share/doc
    rm -f usr/share/doc/systole/changelog* usr/share/doc/systole/copyright
    # The packages corosync-qdevice and corosync-qnetd have the same tools, which work with Systole, and
    # may be installed for their certificates.
    rm usr/sbin/corosync-qdevice-tool usr/bin/corosync-qnetd-tool
    rm usr/share/man/man8/corosync-qdevice-tool.8.gz usr/share/man/man8/corosync-qnetd-tool.8.gz
    # The package dlm owns this one, and RPM has no diversions: see manual/src/dlm.md.
    rm usr/sbin/dlm_stonith usr/share/man/man8/dlm_stonith.8.gz
)
for name in systole %{?with_web:systole-web}; do
    mv trees/$name/usr/share/zsh/vendor-completions trees/$name/usr/share/zsh/site-functions
    find trees/$name ! -type d -printf '/%%P\n' |
        sed -e 's|^/etc/|%%config(noreplace) &|' -e 's|^/usr/share/licenses/|%%license &|' >$name.files
    find trees/$name -type d -printf '%%%%dir /%%P\n' | sed -En '/systole|pacemaker|service\.d/p' >>$name.files
    cp -a trees/$name/. "%{buildroot}"
done
install -D -m 644 /dev/null "%{buildroot}/etc/sysconfig/corosync"
install -D -m 644 /dev/null "%{buildroot}/etc/sysconfig/pacemaker"

%check
"%{buildroot}/usr/sbin/corosync" --version | grep -Fw %{corosync_version}
"%{buildroot}/usr/sbin/crm_mon" --version | grep -Fw %{pacemaker_version}

%files -f systole.files
# Without an owner, these would be renamed to *.rpmsave when the replaced packages are erased.
%ghost %config(noreplace) /etc/sysconfig/corosync
%ghost %config(noreplace) /etc/sysconfig/pacemaker

%pre
# The replaced packages stop their daemons when they are erased, but by then their units' files are
# ours, and a daemon may be left running.
if [ "$1" = 1 ] && [ -d /run/systemd/system ]; then
    for unit in pacemaker pacemaker_remote corosync; do
        if systemctl --quiet is-active $unit.service; then
            systemctl stop $unit.service || exit 1
        fi
    done
fi

%post
ldconfig

%posttrans
# This runs after the replaced packages are erased, which deletes their empty directories.
systemd-sysusers systole.conf
systemd-tmpfiles --create systole.conf || :
/usr/libexec/systole/selinux install || :
# Otherwise Systole would inherit Pacemaker's control group, if resources still run in it.
[ ! -d /run/systemd/system ] || systole takeover --move-leftovers || :
/usr/libexec/systole/old-names restore || :
systemctl daemon-reload >/dev/null 2>&1 || :
/usr/libexec/systole/old-names sync || :

# The directory of sos's plugins depends on the release of Python.
%triggerin -- sos
for plugins in /usr/lib/python3*/site-packages/sos/report/plugins; do
    [ ! -d "$plugins" ] || ln -sf /usr/share/systole/sos.py "$plugins/systole.py"
done

%triggerun -- sos
if [ "$1" = 0 ] || [ "$2" = 0 ]; then
    rm -f /usr/lib/python3*/site-packages/sos/report/plugins/systole.py
fi

%triggerin -- container-selinux
/usr/libexec/systole/selinux relabel || :

%preun
# An upgrade leaves the daemon and its resources alone. Before a removal the node leaves the cluster.
if [ "$1" = 0 ]; then
    if [ -d /run/systemd/system ]; then
        systemctl stop systole.service systole-remote.service systole-witness.service || exit 1
    fi
    /usr/libexec/systole/old-names stop || :
    # If the package is installed again, it starts nothing at the next boot.
    systemctl disable systole.service systole-remote.service systole-witness.service >/dev/null 2>&1 || :
    /usr/libexec/systole/selinux remove || :
    # Gives the cluster's units back.
    for guard in /etc/systemd/system/*.d/50-systole-guard.conf; do
        [ -e "$guard" ] || continue
        rm -f "$guard"
        rmdir --ignore-fail-on-non-empty "$(dirname "$guard")" || :
    done
fi

%postun
ldconfig
systemctl daemon-reload >/dev/null 2>&1 || :

%if %{with web}
%package web
Summary: Web interface of the Systole cluster manager
Requires: systole

%description web
Provides a web console, an API and metrics for monitoring and managing a
high-availability cluster.

%files web -f systole-web.files

%post web
systemctl daemon-reload >/dev/null 2>&1 || :

%preun web
[ "$1" -gt 0 ] || systemctl disable --now systole-web.service >/dev/null 2>&1 || :

%postun web
systemctl daemon-reload >/dev/null 2>&1 || :
[ "$1" -eq 0 ] || systemctl try-restart systole-web.service >/dev/null 2>&1 || :
%endif
