# Stubs of RHEL's packages: their dependencies on the cluster stack, the paths that Systole might also
# use, and the scriptlets that handle units. Needs the macros 'rhel' (9 or 10) and 'update' (a number).
#
# Sources: OpenELA's EL9 spec files for pcs, corosync, dlm and fence-agents; its EL8 ones for pacemaker,
# sbd, booth, corosync-qdevice and resource-agents; upstream's for Pacemaker 3 and pcs 0.12.
%global __os_install_post %{nil}
%if %{rhel} == 9
%global glibc 34
%global pacemaker 2.1.10
%else
%global glibc 39
%global pacemaker 3.0.1
%endif
%global exact %{pacemaker}-%{update}
%define stub() %{expand:%%package -n %1
Summary: Stub
Version: %2}
%define contents() %{expand:%%description -n %1
%%files -n %1 -f %1.list}
%define service() %{expand:%%preun -n %1
[ "$1" != 0 ] || systemctl --no-reload disable --now %2.service || :}

Name: base-system
Version: %{rhel}
Release: %{update}
Summary: Stub
License: GPL-2.0-or-later
Provides: /bin/sh, gnutls, systemd, rtld(GNU_HASH)
Provides: binutils, gcc, gzip
%{lua:
local function provide(library, version)
    print("Provides: " .. library .. "(" .. version .. ")(64bit)\n")
end
for _, library in ipairs({"libc.so.6", "libm.so.6", "ld-linux-x86-64.so.2"}) do
    provide(library, "")
    for _, minor in ipairs({"2.5", "3.2", "3.3", "3.4"}) do provide(library, "GLIBC_2." .. minor) end
    for minor = 3, tonumber(rpm.expand("%glibc")) do provide(library, "GLIBC_2." .. minor) end
end
for _, version in ipairs({"", "GCC_3.0", "GCC_3.3", "GCC_4.2.0"}) do provide("libgcc_s.so.1", version) end
}
%description
%files

%stub corosync 3.1.9
Requires: corosynclib = 3.1.9-%{update}
%contents corosync
%config(noreplace) /etc/sysconfig/corosync
%dir /etc/corosync
%dir /etc/corosync/uidgid.d
%service corosync corosync

%stub corosynclib 3.1.9
Provides: libcpg.so.4()(64bit)
%contents corosynclib

%stub libknet1-plugins-all 1.28
%contents libknet1-plugins-all

%stub pacemaker %{pacemaker}
Requires: corosync >= 3.1.1, resource-agents, pacemaker-cli = %{exact}, pacemaker-libs = %{exact}
Provides: pcmk-cluster-manager = %{exact}, pacemaker-ticket-support = 2.0
%contents pacemaker
%config(noreplace) /etc/sysconfig/pacemaker
%dir %attr(750, hacluster, haclient) /var/lib/pacemaker/cib
%dir %attr(750, hacluster, haclient) /var/lib/pacemaker/pengine
%service pacemaker pacemaker

%stub pacemaker-remote %{pacemaker}
Requires: resource-agents, pacemaker-cli = %{exact}, pacemaker-libs = %{exact}
Provides: pcmk-cluster-manager = %{exact}
%contents pacemaker-remote
%config(noreplace) /etc/sysconfig/pacemaker
%service pacemaker-remote pacemaker_remote

%stub pacemaker-cli %{pacemaker}
Requires: pacemaker-libs = %{exact}
Recommends: pcmk-cluster-manager = %{exact}
%contents pacemaker-cli
%config(noreplace) /etc/logrotate.d/pacemaker
%dir /usr/lib/ocf/resource.d/pacemaker
%dir %attr(750, root, haclient) /etc/pacemaker
%dir %attr(750, hacluster, haclient) /var/lib/pacemaker
%dir %attr(770, hacluster, haclient) /var/log/pacemaker
%dir %attr(770, hacluster, haclient) /var/log/pacemaker/bundles

# The capability stands for all its libraries, whose sonames vary between releases.
%stub pacemaker-libs %{pacemaker}
Requires: pacemaker-schemas = %{exact}
Provides: libcrmcommon.so()(64bit)
%contents pacemaker-libs

%stub pacemaker-schemas %{pacemaker}
%contents pacemaker-schemas
%dir /usr/share/pacemaker

%if %{rhel} == 9
%stub pcs 0.11.11
Requires: pcmk-cluster-manager >= 2.1.0, pcmk-cluster-manager < 3.0.0
Requires: pacemaker-cli >= 2.1.0, pacemaker-cli < 3.0.0
%else
%stub pcs 0.12.1
Requires: pcmk-cluster-manager >= 3.0.0, pacemaker-cli >= 3.0.0, pacemaker >= 3.0.0
%endif
Requires: (corosync >= 3.0 if pacemaker), (libknet1-plugins-all if corosync)
Suggests: pacemaker
%contents pcs

%stub sbd 1.5.2
Requires: libcrmcommon.so()(64bit), libcpg.so.4()(64bit)
Conflicts: pacemaker-libs < 2.0.5-4
%contents sbd

%stub dlm 4.2.0
Requires: corosync >= 3.1.0, libcrmcommon.so()(64bit), libcpg.so.4()(64bit)
%contents dlm

%stub booth-site 1.1
Requires: pacemaker >= 1.1.8
%contents booth-site
%dir /usr/lib/ocf/resource.d/pacemaker

%stub corosync-qdevice 3.0.2
Requires: corosync >= 2.4.0, corosynclib >= 2.4.0
%contents corosync-qdevice

%stub corosync-qnetd 3.0.2
%contents corosync-qnetd

%stub resource-agents 4.10.0
%contents resource-agents

# RHEL has a package for each agent.
%stub fence-agents-all 4.10.0
Requires: sbd
%contents fence-agents-all

%install
package() { list=$PWD/$1.list; : >"$list"; files /usr/share/doc/$1 README; }
create() { echo "# Stub %{update}" | install -D -m 644 /dev/stdin "%{buildroot}$1"; }
files() {
    directory=$1; shift
    for file; do create $directory/$file; echo $directory/$file >>"$list"; done
}
tools() { for tool; do files /usr/sbin $tool; files /usr/share/man/man8 $tool.8.gz; done; }
unit() {
    files /usr/lib/systemd/system $1.service
    printf "[Service]\nExecStart=/bin/sleep infinity\n[Install]\n$2\n" \
        >"%{buildroot}/usr/lib/systemd/system/$1.service"
}
agents=/usr/lib/ocf/resource.d/pacemaker

for file in sysconfig/corosync sysconfig/pacemaker logrotate.d/pacemaker; do create /etc/$file; done
(
    cd "%{buildroot}"
    mkdir -p etc/corosync/uidgid.d etc/pacemaker var/lib/pacemaker/cib var/lib/pacemaker/pengine \
        var/log/pacemaker/bundles
)

package corosync
tools corosync corosync-cfgtool corosync-cmapctl corosync-cpgtool corosync-keygen corosync-notifyd \
    corosync-quorumtool
files /usr/share/man/man5 corosync.conf.5.gz
unit corosync WantedBy=multi-user.target
package corosynclib
package libknet1-plugins-all
package pacemaker
tools pacemakerd fence_watchdog
files /usr/libexec/pacemaker cts-exec-helper pacemaker-attrd pacemaker-based pacemaker-controld \
    pacemaker-execd pacemaker-fenced pacemaker-schedulerd
files $agents controld remote
unit pacemaker WantedBy=multi-user.target
package pacemaker-remote
tools pacemaker-remoted
unit pacemaker_remote 'WantedBy=multi-user.target\nAlias=pacemaker-remote.service'
package pacemaker-cli
tools attrd_updater cibadmin cibsecret crm_attribute crm_diff crm_error crm_failcount crm_master crm_mon \
    crm_node crm_report crm_resource crm_rule crm_shadow crm_simulate crm_standby crm_ticket crm_verify \
    crmadmin iso8601 stonith_admin
files $agents ClusterMon Dummy HealthCPU HealthIOWait HealthSMART Stateful SysInfo attribute ifspeed ping
package pacemaker-libs
package pacemaker-schemas
files /usr/share/pacemaker pacemaker.rng pacemaker-3.9.rng api/api-result.rng
package pcs
tools pcs pcsd
package sbd
tools sbd
unit sbd 'RequiredBy=corosync.service pacemaker.service'
package dlm
tools dlm_controld dlm_stonith dlm_tool
package booth-site
files $agents booth-site
package corosync-qdevice
tools corosync-qdevice corosync-qdevice-tool
package corosync-qnetd
files /usr bin/corosync-qnetd bin/corosync-qnetd-tool share/man/man8/corosync-qnetd-tool.8.gz
package resource-agents
files /usr/lib/ocf/resource.d/heartbeat IPaddr2
package fence-agents-all
tools fence_ipmilan fence_kdump fence_mpath fence_redfish fence_sbd fence_scsi
