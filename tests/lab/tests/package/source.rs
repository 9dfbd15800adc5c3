//! The source tarball and its spec, without a network, Cargo's cache, git or dpkg.

use tests_lab::systole;

use super::{pack, rpms, shell, stubs};

/// The programs under test take the place of the spec's `%build` step, which would be a second release build.
/// Only `xtask` is compiled from the vendored crates; the others are resolved.
const BUILD: &str = r#"
mkdir blocked cargo
for tool in git dpkg dpkg-deb dpkg-shlibdeps; do ln -s /bin/false blocked/$tool; done
top=$PWD
export PATH="$top/blocked:$PATH" CARGO_HOME="$top/cargo"
unset CARGO_TARGET_DIR
rpm --dbpath "$top/db" --install --justdb 1/*/base-system-*.rpm
build() {
    unshare --net rpmbuild -D "_topdir $top" -D "_sourcedir $top" -D "_dbpath $top/db" -D '_smp_mflags -j1' \
        -D '_binary_payload w1.gzdio' --with rustup "$@" "$top/systole.spec"
}
build -bp
cd BUILD/systole-1.0
unshare --net cargo metadata --frozen --format-version 1 >/dev/null
mkdir -p target/release
cp "$1/systole" "$1/systole-web" "$1/libmembership_libraries.a" target/release
cd "$top"
build -bi --short-circuit
build -bb --short-circuit
"#;

#[test]
#[ignore = "needs root and packages"]
fn the_tarball_yields_the_same_files_offline() {
    let directory = tempfile::tempdir().unwrap();
    let top = directory.path();
    pack(&["source"], "1.0", top);
    stubs::build(top, 9, 1);
    shell(top, BUILD, &[systole().parent().unwrap()]);
    let list =
        r#"rpm --dbpath "$PWD/db" -qp --provides --qf '[%{filemodes:perms} %{filenames}\n]'"#;
    let built = shell(top, &format!("{list} RPMS/*/*.rpm"), &[]);
    assert!(built.contains("-rwxr-xr-x /usr/lib/ocf/resource.d/pacemaker/ping\n"), "{built}");
    assert_eq!(built, shell(top, &format!(r#"{list} "$1"/*-1.0-1.*.rpm"#), &[rpms()]));
}
