//! Whether a resource provides its service.

use membership_base::mutant::{Mutant, mutant};

use super::{Note, Resource, ResourceState};

impl Resource {
    /// Its primitives, in order.
    pub fn leaves(&self) -> Vec<&Resource> {
        if self.members.is_empty() {
            return vec![self];
        }
        self.members.iter().flat_map(Resource::leaves).collect()
    }

    /// Whether any of its primitives has this note.
    pub fn has_note(&self, note: Note) -> bool {
        self.leaves().iter().any(|leaf| leaf.notes.contains(&note))
    }

    /// Whether any of its primitives is in this state.
    pub fn has_state(&self, state: ResourceState) -> bool {
        self.leaves().iter().any(|leaf| leaf.state == state)
    }

    pub fn is_transitioning(&self) -> bool {
        self.leaves().iter().any(|leaf| leaf.state.is_transitional())
    }

    pub fn is_fence_device(&self) -> bool {
        self.leaves().iter().all(|leaf| leaf.agent.starts_with("stonith:"))
    }

    /// Whether it is the connection to a remote or guest node.
    pub(crate) fn is_connection(&self) -> bool {
        self.agent == "ocf:pacemaker:remote"
    }

    /// Whether the operator wants any part of it to run.
    pub fn is_wanted(&self) -> bool {
        if !self.members.is_empty() {
            return self.members.iter().any(Resource::is_wanted);
        }
        !self.is_held_back && !self.has_note(Note::Disabled) && !self.has_note(Note::Removed)
    }

    /// Whether any of its primitives has finished starting, and is neither failed, lost nor stopping.
    pub fn is_up(&self) -> bool {
        if !self.members.is_empty() {
            return self.members.iter().any(Resource::is_up);
        }
        let is_changing = matches!(self.state, ResourceState::Starting | ResourceState::Stopping);
        let is_broken = self.has_note(Note::Failed) || self.has_note(Note::Lost);
        !self.nodes.is_empty() && !is_changing && !is_broken
    }

    /// The largest parts that should be up, and are known not to be. A clone or bundle needs one instance,
    /// and a group all its members.
    pub fn down(&self) -> Vec<&Resource> {
        if !self.is_wanted() {
            return Vec::new();
        }
        if self.members.is_empty() {
            let is_unknown = matches!(self.state, ResourceState::Checking | ResourceState::Unknown)
                || self.has_note(Note::Maintenance)
                || (self.nodes.is_empty() && mutant(Mutant::HiddenOutage));
            return if self.is_up() || is_unknown { Vec::new() } else { vec![self] };
        }

        let parts: Vec<&Resource> = self.members.iter().flat_map(Resource::down).collect();
        let has_instances = matches!(self.agent.as_str(), "(clone)" | "(bundle)");
        let has_none_complete =
            self.instances.as_ref().is_some_and(|all| all.running == all.starting);
        if !parts.is_empty() && (!self.is_up() || has_none_complete) {
            vec![self]
        } else if has_instances {
            Vec::new()
        } else {
            parts
        }
    }
}
