//! The cluster stacks that are compared, and the option that selects them.

use crate::pacemaker;

/// A cluster stack.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub(crate) enum Stack {
    /// This project
    Systole,
    /// Debian's Pacemaker and Corosync, the baseline
    Pacemaker,
}

impl Stack {
    pub(crate) fn name(self) -> &'static str {
        match self {
            Stack::Systole => "Systole",
            Stack::Pacemaker => "Pacemaker",
        }
    }
}

impl From<Stack> for &'static str {
    fn from(stack: Stack) -> Self {
        stack.name()
    }
}

#[derive(clap::Args)]
pub(crate) struct Stacks {
    /// The stacks to measure [default: both, if Pacemaker is available]
    #[arg(long, value_delimiter = ',')]
    stacks: Vec<Stack>,
}

impl Stacks {
    /// The stacks to measure.
    pub(crate) fn selected(&self) -> Vec<Stack> {
        if !self.stacks.is_empty() {
            return self.stacks.clone();
        }
        match pacemaker::check_daemons() {
            Ok(()) => vec![Stack::Systole, Stack::Pacemaker],
            Err(error) => {
                eprintln!("no Pacemaker baseline: {error}");
                vec![Stack::Systole]
            }
        }
    }

    /// Like `selected`, but above a size of `baseline_max` Pacemaker runs only on request.
    pub(crate) fn selected_for(&self, size: usize, baseline_max: usize) -> Vec<Stack> {
        if self.stacks.is_empty() && size > baseline_max {
            eprintln!("no Pacemaker baseline above a count of {baseline_max}; see --stacks");
            return vec![Stack::Systole];
        }
        self.selected()
    }
}
