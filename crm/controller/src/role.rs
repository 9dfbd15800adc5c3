//! A node's role in the current view.

use membership_base::NodeId;

use crate::dc::Dc;

/// Every view begins with joining, and elects its DC once.
pub(crate) enum Role {
    /// There is no DC in this view yet.
    Joining,
    /// No DC yet, but this node was the DC in the previous view. It keeps its state, as it is likely to be
    /// re-elected.
    FormerDc(Box<Dc>),
    /// Another member is the DC.
    Member(NodeId),
    /// This node is the DC.
    Dc(Box<Dc>),
}

/// An event that changes the role.
pub(crate) enum Event {
    /// A new view begins.
    NewView,
    /// Another member was elected.
    OtherElected(NodeId),
    /// This node was elected. It starts with this state unless it was already the DC.
    Elected(Box<Dc>),
}

impl Role {
    /// Applies an event. Returns this node's DC state if another member takes over.
    pub(crate) fn change(&mut self, event: Event) -> Option<Box<Dc>> {
        let (next, former) = match (std::mem::replace(self, Role::Joining), event) {
            (Role::Joining | Role::Member(_), Event::NewView) => (Role::Joining, None),
            (Role::FormerDc(dc) | Role::Dc(dc), Event::NewView) => (Role::FormerDc(dc), None),
            (Role::Joining, Event::OtherElected(dc)) => (Role::Member(dc), None),
            (Role::FormerDc(former), Event::OtherElected(dc)) => (Role::Member(dc), Some(former)),
            (Role::Joining, Event::Elected(new)) => (Role::Dc(new), None),
            (Role::FormerDc(dc), Event::Elected(_)) => (Role::Dc(dc), None),
            (Role::Member(_) | Role::Dc(_), Event::OtherElected(_) | Event::Elected(_)) => {
                unreachable!("a view elects its DC once")
            }
        };
        *self = next;
        former
    }

    pub(crate) fn is_joining(&self) -> bool {
        matches!(self, Role::Joining | Role::FormerDc(_))
    }

    /// The DC state if this node is the DC, or was until this view began.
    pub(crate) fn dc_mut(&mut self) -> Option<&mut Dc> {
        match self {
            Role::Joining | Role::Member(_) => None,
            Role::FormerDc(dc) | Role::Dc(dc) => Some(dc),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;
    use std::time::Duration;

    use membership_base::Incarnation;

    use super::*;
    use crate::Setup;

    fn dc(plans: u32) -> Box<Dc> {
        let setup = Setup {
            local: NodeId(1),
            nodes: BTreeMap::from([(NodeId(1), "n1".into())]),
            cluster_name: String::new(),
            incarnation: Incarnation(1),
            wall_ms: 0,
            left_running: BTreeMap::new(),
            grace_period: Duration::ZERO,
            start_standby: None,
            watchdog: None,
        };
        Box::new(Dc::new(&setup, plans))
    }

    #[test]
    fn a_dc_keeps_its_state_over_views_until_another_one_is_elected() {
        let plans = |role: &mut Role| role.dc_mut().map(|dc| dc.plans);
        let mut role = Role::Joining;
        role.change(Event::Elected(dc(7)));
        role.change(Event::NewView);
        role.change(Event::NewView);
        role.change(Event::Elected(dc(0)));
        assert_eq!(plans(&mut role), Some(7));
        role.change(Event::NewView);
        assert!(role.is_joining());
        assert_eq!(plans(&mut role), Some(7));
        let former = role.change(Event::OtherElected(NodeId(2)));
        assert_eq!(former.map(|dc| dc.plans), Some(7));
        assert_eq!(plans(&mut role), None);
        role.change(Event::NewView);
        role.change(Event::Elected(dc(8)));
        assert_eq!(plans(&mut role), Some(8));
    }

    #[test]
    #[should_panic(expected = "a view elects its DC once")]
    fn a_view_does_not_elect_twice() {
        let mut role = Role::Joining;
        role.change(Event::OtherElected(NodeId(2)));
        role.change(Event::Elected(dc(0)));
    }
}
