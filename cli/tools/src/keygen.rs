//! `corosync-keygen`: creates the cluster's key.

use std::fs::File;
use std::io::Read;
use std::path::Path;

use admin_base::error::ToolError;
use common_fs::durable::{Access, Staged};

use crate::args::{Opt, ParsedArgs, Value, flag, opt, value};
use crate::common::failure;
use crate::output::Out;

pub(crate) const OPTIONS: &[Opt] = &[
    value("key-file", 'k', "File to write, /etc/corosync/authkey by default"),
    value("size", 's', "Size of the key in bytes, 128 to 4096, 256 by default"),
    value("random-file", 'r', "Source of random bytes, /dev/urandom by default"),
    value("random-file-old", 'm', ""),
    flag("less-secure", 'l', "").implied("/dev/urandom never blocks"),
    opt("help", 'h', Value::No, ""),
];

const KEY_FILE: &str = "/etc/corosync/authkey";

pub(crate) fn run(given: &ParsedArgs, out: &mut Out) -> Result<(), ToolError> {
    perform(given, out).map_err(failure)
}

fn perform(given: &ParsedArgs, out: &mut Out) -> Result<(), String> {
    let path = given.get("key-file").unwrap_or(KEY_FILE);
    let size = match given.get("size").map(|text| (text, text.parse::<usize>())) {
        None => 256,
        Some((_, Ok(size @ 128..=4096))) => size,
        Some((text, _)) => {
            return Err(format!("'{text}' is not a valid key size; use 128 to 4096 bytes"));
        }
    };
    let source = given.get("random-file").or(given.get("random-file-old"));
    let source = source.unwrap_or("/dev/urandom");
    out.line("Corosync Cluster Engine Authentication key generator.");
    out.line(&format!("Gathering {} bits for key from {source}.", size * 8));
    out.flush();
    let mut key = vec![0; size];
    let read = File::open(source).and_then(|mut file| file.read_exact(&mut key));
    read.map_err(|e| format!("{source}: {e}"))?;
    write(Path::new(path), &key).map_err(|e| match e.kind() {
        std::io::ErrorKind::AlreadyExists => {
            format!("{path} already exists; to generate a new key for all nodes, remove it first")
        }
        _ => format!("{path}: {e}"),
    })?;
    out.line(&format!("Writing corosync key to {path}."));
    Ok(())
}

fn write(path: &Path, key: &[u8]) -> std::io::Result<()> {
    Staged::write(path, key, Access::Mode(0o400))?.commit_new()
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt;

    use super::*;

    fn keygen(words: &[&str]) -> Result<(), String> {
        let words: Vec<String> = words.iter().map(|w| (*w).to_string()).collect();
        let given = crate::args::parse(OPTIONS, &words).unwrap();
        perform(&given, &mut Out::plain("corosync-keygen"))
    }

    #[test]
    fn key_is_created_once_and_owner_only() {
        let path = std::env::temp_dir().join(format!("keygen-{}", std::process::id()));
        let name = path.to_str().unwrap();
        keygen(&["-l", "-s", "1024", "-k", name]).unwrap();
        let made = std::fs::read(&path).unwrap();
        let mode = path.metadata().unwrap().permissions().mode();
        let again = keygen(&["-k", name]).unwrap_err();
        let kept = std::fs::read(&path).unwrap();
        std::fs::remove_file(&path).unwrap();
        assert_eq!((made.len(), mode & 0o7777), (1024, 0o400));
        assert!(again.contains("already exists"), "{again}");
        assert_eq!(made, kept);
    }

    #[test]
    fn rejects_invalid_key_size() {
        for size in ["127", "4097", "x"] {
            assert!(keygen(&["-s", size, "-k", "/nowhere/key"]).unwrap_err().contains("size"));
        }
    }
}
