//! Judges whether a primary can still remove dead rows and freeze old ones.

/// Rows that stay for this many transactions bloat every busy table.
const HELD_AGE_MAX: u64 = 50_000_000;
/// A server stops accepting writes at about twice this age.
const FROZEN_AGE_MAX: u64 = 1_000_000_000;

/// Ages are numbers of transactions.
#[derive(Clone, Debug, Default)]
pub struct Horizon {
    /// Describes what keeps the oldest rows, such as a transaction or a slot, and has their age.
    pub holder: Option<(String, u64)>,
    /// The age of the oldest row that is not frozen.
    pub frozen_age: u64,
    /// The age at which the server begins to freeze rows by itself.
    pub freeze_at: u64,
}

impl Horizon {
    /// What is wrong, and the remedy.
    pub fn problems(&self) -> Vec<String> {
        let mut found = Vec::new();

        // A holder is reported before it can keep the server from freezing.
        if let Some((holder, age)) = &self.holder
            && *age >= HELD_AGE_MAX.min(self.freeze_at / 2)
        {
            found.push(format!(
                "{holder} has held back VACUUM for {age} transactions: end or remove it"
            ));
        }

        if self.frozen_age >= FROZEN_AGE_MAX.min(self.freeze_at.saturating_mul(2)) {
            found.push(format!(
                "it is heading for transaction ID wraparound, with rows that are {} transactions old: run \
                 'vacuumdb --all --freeze'",
                self.frozen_age
            ));
        }
        found
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_limits_follow_the_setting() {
        let problems = |held, frozen_age, freeze_at| {
            let holder = Some(("the slot s".to_owned(), held));
            Horizon { holder, frozen_age, freeze_at }.problems().join("; ")
        };

        assert_eq!(problems(1_000_000, 250_000_000, 200_000_000), "");
        assert!(problems(60_000_000, 0, 200_000_000).starts_with("the slot s has held back"));
        assert!(problems(60_000, 0, 100_000).starts_with("the slot s has held back"));
        assert!(problems(0, 400_000_000, 200_000_000).contains("wraparound"));
        assert!(problems(0, 1_000_000_000, 2_000_000_000).contains("wraparound"));
    }
}
