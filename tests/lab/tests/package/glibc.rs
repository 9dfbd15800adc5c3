//! The RPMs' programs and libraries with glibc 2.34, from conda-forge's EL9 sysroot.

use std::path::Path;

use tests_lab::UNPACKED;

use super::{rpms, shell};

#[test]
#[ignore = "needs root and packages"]
fn programs_and_libraries_load_with_the_glibc_of_rhel_9() {
    let glibc = Path::new(UNPACKED).join("glibc-2.34/x86_64-conda-linux-gnu/sysroot/lib64");
    let directory = tempfile::tempdir().unwrap();
    let root = directory.path();
    // This machine's libgcc needs a newer glibc, so that library is conda-forge's too.
    let unpack = r#"for rpm in "$1"/*-1.0-1.*.rpm; do rpm2archive -n - <"$rpm" | tar -x; done
        cp -rL "$2" lib64
        cp -L "$2"/../../../lib/libgcc_s.so.1 lib64"#;
    shell(root, unpack, &[rpms(), &glibc]);
    let run = |command: &str| shell(root, &format!("LD_BIND_NOW=1 chroot . {command} 2>&1"), &[]);
    assert!(run("/lib64/ld-linux-x86-64.so.2 --version").contains("version 2.34"));
    assert!(run("/usr/sbin/cibadmin --empty").contains("<configuration>"));
    assert!(run("/usr/sbin/systole-web --version").starts_with("systole-web "));
    let version = run("/usr/sbin/systole --version");
    for library in shell(root, "ls usr/lib/systole/*.so.*", &[]).lines() {
        let preload = format!("/lib64/ld-linux-x86-64.so.2 --preload /{library}");
        assert_eq!(run(&format!("{preload} /usr/sbin/systole --version")), version);
    }
}
