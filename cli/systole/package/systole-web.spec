# Packs the tree that 'cargo xtask package' has prepared.
%global debug_package %{nil}
%global _build_id_links none
%global __os_install_post %{nil}

Name: systole-web
Version: @VERSION@
Release: 1
Summary: Web interface of the Systole cluster manager
License: GPL-2.0-or-later
Requires: systole

%description
Provides a web console, an API and metrics for monitoring and managing a
high-availability cluster.

%install
cp -a %{stage}/. %{buildroot}
cd %{buildroot}
mv usr/share/zsh/vendor-completions usr/share/zsh/site-functions
rm -rf usr/share/doc
find . ! -type d -printf '/%%P\n' | sed 's|^/etc/|%%config(noreplace) &|' >%{_builddir}/files

%post
systemctl daemon-reload >/dev/null 2>&1 || :

%preun
[ "$1" -gt 0 ] || systemctl disable --now systole-web.service >/dev/null 2>&1 || :

%postun
systemctl daemon-reload >/dev/null 2>&1 || :
[ "$1" -eq 0 ] || systemctl try-restart systole-web.service >/dev/null 2>&1 || :

%files -f %{_builddir}/files
