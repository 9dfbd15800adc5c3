//! Searches for a shorter list that still fails (delta debugging).

/// Returns a shorter list, in the same order, for which `fails` is still true. `list` itself must fail. Calls
/// `fails` at most `tries` times.
///
/// If the failure is nondeterministic, the result may be longer than necessary, but it has failed at least
/// once.
pub fn shrink<T: Clone>(
    list: &[T],
    mut tries: usize,
    mut fails: impl FnMut(&[T]) -> bool,
) -> Vec<T> {
    let mut list = list.to_vec();
    let mut parts = 2;
    while list.len() > 1 && tries > 0 {
        let length = list.len().div_ceil(parts);
        let mut shorter = None;
        for begin in (0..list.len()).step_by(length) {
            if tries == 0 {
                break;
            }
            let end = (begin + length).min(list.len());
            let without = [&list[..begin], &list[end..]].concat();
            tries -= 1;
            if fails(&without) {
                shorter = Some(without);
                break;
            }
        }
        match shorter {
            Some(without) => {
                list = without;
                parts = (parts - 1).max(2);
            }
            None if length == 1 => break,
            None => parts = (parts * 2).min(list.len()),
        }
    }
    list
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn removes_irrelevant_items() {
        let list: Vec<u32> = (0..20).collect();
        let needed = |list: &[u32]| list.contains(&3) && list.contains(&17);
        assert_eq!(shrink(&list, 200, needed), [3, 17]);
        assert_eq!(shrink(&list, 200, |list| list.contains(&8)), [8]);
    }

    #[test]
    fn respects_the_attempt_limit() {
        let mut asked = 0;
        let list: Vec<u32> = (0..20).collect();
        let left = shrink(&list, 5, |list| {
            asked += 1;
            list.contains(&3)
        });
        assert_eq!(asked, 5);
        assert!(left.contains(&3) && left.len() < list.len(), "{left:?}");
    }

    #[test]
    fn a_minimal_list_is_unchanged() {
        let list = [1, 2, 3, 4];
        assert_eq!(shrink(&list, 100, |shorter| shorter.len() == 4), list);
        assert_eq!(shrink(&list[..1], 100, |_| true), [1]);
    }
}
