use std::cell::Cell;

use super::*;
use crate::request::{Kind, Reply, Request, Reservation};

#[test]
fn only_shared_volume_groups_count() {
    let text = "  wz--ns:/dev/sdb\n  wz--n-:/dev/sda2\n  wz--nc:/dev/mapper/mpatha\n  \n";
    assert_eq!(shared(text), ["/dev/sdb", "/dev/mapper/mpatha"]);
}

#[test]
fn host_with_duplicate_identifier_is_not_admitted() {
    let file = std::env::temp_dir().join(format!("mistaken-{}", std::process::id()));
    for other in [Ok(()), Err(Error::Contended)] {
        assert_eq!(unless_mistaken(&file, || other.clone()), other);
    }
    assert_eq!(unless_mistaken(&file, || Err(Error::OtherKey)), Err(Error::OtherKey));
    let later = unless_mistaken(&file, || panic!("the disk is not asked any more"));
    std::fs::remove_file(&file).unwrap();
    assert_eq!(later, Err(Error::OtherKey));
}

#[test]
fn rejects_non_disk_paths() {
    for device in ["/dev/null", "/dev/no-such-disk"] {
        let given = fence_agents_options::RawOptions::from_lines(
            super::super::AGENT.specs,
            &format!("devices={device}\naction=monitor"),
        );
        let options = Options::read(&given);
        let error = options.and_then(|options| all(&options).map(|_| ()));
        assert!(error.is_err_and(|reason| reason.contains(device)));
    }
}

/// Otherwise the fence would time out before a working path is tried.
#[test]
fn hung_path_fails_over_after_one_command_timeout() {
    /// Node 1 is registered with the disk, and node 2 is not.
    struct Connection<'a> {
        hangs: bool,
        given_up: &'a Cell<u32>,
    }
    impl Disk for Connection<'_> {
        fn send(&mut self, request: &Request) -> Result<Reply, String> {
            if self.hangs {
                self.given_up.set(self.given_up.get() + 1);
                return Err("it hangs".to_owned());
            }
            let kind = Kind::REGISTRANTS_WRITE;
            Ok(match request {
                Request::ReadKeys => Reply::Keys(vec![Key(1)]),
                _ => Reply::Reservation(Some(Reservation { holder: 1, kind })),
            })
        }

        fn pause(&mut self) {
            panic!("it is not busy");
        }
    }
    let fence = |paths: [&str; 2]| {
        let given_up = Cell::new(0);
        let open =
            |path: &Path| Ok(Connection { hangs: path.ends_with("hangs"), given_up: &given_up });
        let result = over_any(&paths.map(PathBuf::from), open, |disk| {
            reserve::cut_off(disk, Key(1), Key(2))
        });
        (result, given_up.get())
    };
    assert_eq!(fence(["hangs", "works"]), (Ok(true), 1));
    assert_eq!(fence(["hangs", "hangs"]), (Err("it hangs".to_owned()), 2), "it is not a fence");
}
