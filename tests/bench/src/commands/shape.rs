//! The configuration. Each ten resources are two groups and four single ones, with constraints among them and on a
//! clone that all share.

use crate::config::{DUMMY_AGENT, pairs, primitive};

/// Further resources are disabled and not probed, because their start would take the peer hours.
const RUNNING_MAX: usize = 300;
/// No monitor falls into a measurement.
const MONITOR_INTERVAL_S: u32 = 3600;

/// The resources `r0`, `r1` and so on, in whole tens.
pub(super) fn sections(count: usize) -> String {
    let mut resources = format!("<clone id='base-clone'>{}</clone>", dummy("base", ""));
    let mut constraints = String::new();
    for first in (0..count).step_by(10) {
        resources += &ten_resources(first);
        constraints += &their_constraints(first);
    }
    format!("<resources>{resources}</resources><constraints>{constraints}</constraints>")
}

fn dummy(id: &str, meta: &str) -> String {
    let xml = primitive(id, DUMMY_AGENT, "fake=0", MONITOR_INTERVAL_S);
    xml.replace("</primitive>", &format!("{meta}</primitive>"))
}

fn ten_resources(first: usize) -> String {
    let role = if first < RUNNING_MAX { "Started" } else { "Stopped" };
    let member = |offset: usize| {
        let id = format!("r{}", first + offset);
        dummy(&id, &pairs("meta_attributes", &format!("{id}-meta"), &format!("target-role={role}")))
    };
    let group = |offset: usize| {
        let members = String::from_iter((offset..offset + 3).map(member));
        format!("<group id='g{}'>{members}</group>", first + offset)
    };
    group(0) + &group(3) + &String::from_iter((6..10).map(member))
}

fn their_constraints(first: usize) -> String {
    let [front, back] = [0, 3].map(|offset| format!("g{}", first + offset));
    let single = format!("r{}", first + 6);
    let node = first / 10 % 3 + 1;

    let mut xml = format!(
        "<rsc_order id='{front}-order' first='base-clone' then='{front}'/>\
         <rsc_order id='{back}-order' first='{front}' then='{back}'/>\
         <rsc_colocation id='{back}-with' rsc='{back}' with-rsc='{front}' score='INFINITY'/>\
         <rsc_location id='{single}-on' rsc='{single}'><rule id='{single}-rule' score='50'>\
         <expression id='{single}-is' attribute='#uname' operation='eq' value='node{node}'/></rule></rsc_location>"
    );
    if first >= RUNNING_MAX {
        let singles = (first + 6..first + 10).map(|number| format!("r{number}"));
        let ids = [front, back].into_iter().chain(singles);
        let references = String::from_iter(ids.map(|id| format!("<resource_ref id='{id}'/>")));
        xml += &format!(
            "<rsc_location id='off{first}' resource-discovery='never'>\
             <resource_set id='off{first}-set'>{references}</resource_set>\
             <rule id='off{first}-rule' score='-INFINITY'>\
             <expression id='off{first}-is' attribute='#uname' operation='defined'/></rule></rsc_location>"
        );
    }
    xml
}
