# Packs the tree that 'cargo xtask package' has prepared.
%global debug_package %{nil}
%global _build_id_links none
%global __os_install_post %{nil}

Name: systole
Version: @VERSION@
Release: 1
Summary: High-availability cluster resource manager with fencing
License: GPL-2.0-or-later
Requires: gnutls, systemd
Recommends: fence-agents-all
Recommends: logrotate
Recommends: resource-agents
Provides: corosync = @COROSYNC@
Provides: pacemaker = @PACEMAKER@
Provides: pacemaker-cli = @PACEMAKER@
Provides: pacemaker-remote = @PACEMAKER@
Provides: pacemaker-schemas = @PACEMAKER@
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

%install
cp -a %{stage}/. %{buildroot}
cd %{buildroot}
# What has another place than in Debian.
mkdir usr/libexec
mv usr/lib/pacemaker usr/libexec/pacemaker
mv usr/share/zsh/vendor-completions usr/share/zsh/site-functions
rm -rf etc/needrestart usr/share/lintian
rm usr/share/doc/systole/changelog* usr/share/doc/systole/copyright
# The packages corosync-qdevice and corosync-qnetd have the same tools, which work with Systole, and
# may be installed for their certificates.
rm usr/sbin/corosync-qdevice-tool usr/bin/corosync-qnetd-tool
rm usr/share/man/man8/corosync-qdevice-tool.8.gz usr/share/man/man8/corosync-qnetd-tool.8.gz
# The package dlm has this one, which cannot be put aside here: manual/src/dlm.md says what to do.
rm usr/sbin/dlm_stonith usr/share/man/man8/dlm_stonith.8.gz
find . ! -type d -printf '/%%P\n' | sed 's|^/etc/|%%config(noreplace) &|' >%{_builddir}/files

%files -f %{_builddir}/files

%post
ldconfig
systemd-sysusers systole.conf
systemd-tmpfiles --create systole.conf || :
# The replaced packages may have left their units enabled, whose names now stand for systole.service.
rm -f /etc/systemd/system/multi-user.target.wants/corosync.service \
    /etc/systemd/system/multi-user.target.wants/pacemaker.service \
    /etc/systemd/system/multi-user.target.wants/pacemaker_remote.service
systemctl daemon-reload >/dev/null 2>&1 || :

%triggerun -- systole < 0.1.1
# With this ordering, a running daemon of release 0.1.0 deadlocks when systemd restarts it.
# The new daemon restores it.
if [ -d /run/systemd/system ]; then
    find /run/systemd/system \( -name 50-systole.conf -o -name 50-pacemaker.conf \) \
        -exec sed -i '/^Before=/d' {} +
    systemctl daemon-reload || :
fi

%preun
# An upgrade leaves the daemon and its resources alone. Before a removal the node leaves the cluster.
if [ "$1" = 0 ]; then
    if [ -d /run/systemd/system ]; then
        systemctl stop systole.service systole-remote.service systole-witness.service || exit 1
    fi
    # If the package is installed again, it starts nothing at the next boot.
    systemctl disable systole.service systole-remote.service systole-witness.service >/dev/null 2>&1 || :
fi

%postun
ldconfig
systemctl daemon-reload >/dev/null 2>&1 || :
