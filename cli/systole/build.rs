//! Linker options for the binary.

fn main() {
    // Packed relocations take a few bytes each instead of 24, so tools read less at startup. This requires
    // glibc 2.36, which the package's control file declares because Debian's tools do not detect it.
    println!("cargo:rustc-link-arg-bins=-Wl,-z,pack-relative-relocs");
    println!("cargo:rerun-if-changed=build.rs");
}
