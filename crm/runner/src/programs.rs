//! Whether the kernel would execute a file.

use std::fs::File;
use std::io::Read;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;

/// The kernel reads this much of a script to find its interpreter.
const FIRST_LINE_MAX: u64 = 256;

pub(crate) fn is_executable(path: &Path) -> bool {
    path.metadata().is_ok_and(|file| file.is_file() && file.permissions().mode() & 0o111 != 0)
}

/// Why a program cannot be started, if there is an evident reason.
pub(crate) fn flaw(path: &Path) -> Option<String> {
    let shown = path.display();
    if !path.exists() {
        return Some(format!("{shown} does not exist"));
    }
    if !is_executable(path) {
        return Some(format!("{shown} is not executable"));
    }

    let interpreter = interpreter_of(path)?;
    if is_executable(Path::new(&interpreter)) {
        return None;
    }
    Some(format!("{shown} needs the interpreter {}, which is missing", interpreter.escape_debug()))
}

fn interpreter_of(path: &Path) -> Option<String> {
    let mut beginning = Vec::new();
    File::open(path).ok()?.take(FIRST_LINE_MAX).read_to_end(&mut beginning).ok()?;

    // The kernel takes a carriage return for a part of the name, so it is not a separator here either.
    let line = beginning.strip_prefix(b"#!")?.split(|byte| *byte == b'\n').next()?;
    let name = std::str::from_utf8(line).ok()?.split([' ', '\t']).find(|word| !word.is_empty())?;
    name.starts_with('/').then(|| name.to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_script_needs_its_interpreter() {
        let directory = tempfile::tempdir().unwrap();
        let flaw_of = |text: &str| {
            let path = directory.path().join("run");
            std::fs::write(&path, text).unwrap();
            std::fs::set_permissions(&path, PermissionsExt::from_mode(0o755)).unwrap();
            flaw(&path).unwrap_or_default()
        };

        assert_eq!(flaw_of("#! /bin/sh -e\n"), "");
        assert!(
            flaw_of("#!/opt/python/bin/python\n").contains("interpreter /opt/python/bin/python")
        );
        assert!(flaw_of("#!/bin/sh\r\n").contains("interpreter /bin/sh\\r"));
    }
}
