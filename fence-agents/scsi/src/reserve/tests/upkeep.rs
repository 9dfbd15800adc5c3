use common_disks::Condition;

use super::*;
use crate::reserve::upkeep::Paths;

/// Node 1 has the paths 1 and 11.
fn of_first(disk: &Shared) -> Paths<Path<'static>> {
    Paths::read([1, 11].map(|number| (number.to_string(), Ok(path(disk, number))))).unwrap()
}

fn condition(disk: &Shared) -> Condition {
    of_first(disk).condition(Some(key(1)), false).unwrap()
}

#[test]
fn a_disk_that_has_forgotten_is_reserved_once_all_keys_are_back() {
    let disk = Shared::default();
    of_first(&disk).register(key(1), false, || false).unwrap_err();
    assert_eq!(condition(&disk), Condition::Forgotten);

    let members = BTreeSet::from([key(2).0]);
    of_first(&disk).register(key(1), false, || true).unwrap();
    of_first(&disk).reserve(key(1), &members).unwrap();
    assert_eq!(condition(&disk), Condition::Unreserved);

    disk.borrow_mut().keys.insert(2, key(2).0);
    of_first(&disk).reserve(key(1), &members).unwrap();
    assert_eq!(condition(&disk), Condition::Sound);
}

#[test]
fn a_path_that_returns_is_registered_despite_the_key_of_an_earlier_session() {
    let disk = shared_by(&[1]);
    disk.borrow_mut().not_ready.insert(11, 0x0b);
    assert_eq!(condition(&disk), Condition::PathsDown(vec!["11".to_owned()]));

    disk.borrow_mut().not_ready.clear();
    disk.borrow_mut().keys.insert(99, key(1).0);
    assert_eq!(condition(&disk), Condition::PathsMissing(vec!["11".to_owned()]));
    of_first(&disk).register(key(1), false, || true).unwrap();
    assert!(disk.borrow().can_write(11));
}

#[test]
fn a_fence_before_any_command_of_a_repair_leaves_no_key() {
    for due in 1..8 {
        let disk = shared_by(&[1, 2]);
        let fence = || _ = cut_off(&mut path(&disk, 2), key(2), key(1)).unwrap();
        let returned = Path { disk: disk.clone(), path: 11, due, meanwhile: Some(Box::new(fence)) };

        let mut paths =
            Paths::read([("a".to_owned(), Ok(path(&disk, 1))), ("b".to_owned(), Ok(returned))])
                .unwrap();
        assert_eq!(paths.register(key(1), false, || true), Err(Error::Removed(key(1))), "{due}");
        assert_eq!(condition(&disk), Condition::Excluded, "{due}");
    }
}
