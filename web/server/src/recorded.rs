//! The CIB of a cluster of three nodes, for tests: `node3` is down; a database is promoted on `node1`
//! and replicated to `node2`; of the group `web` only the first member runs.

use cib_xml::Doc;

/// The recorded CIB.
pub(crate) fn cib() -> Doc {
    Doc::parse(&text()).expect("it is well-formed")
}

/// The recorded CIB as XML.
pub(crate) fn text() -> String {
    let primitive = |id: &str| {
        format!(
            "<primitive id=\"{id}\" class=\"ocf\" provider=\"test\" type=\"{id}\"><operations><op \
             id=\"{id}-m\" name=\"monitor\" interval=\"10s\"/></operations></primitive>"
        )
    };
    let resources = format!(
        "{}<clone id=\"db-clone\"><meta_attributes id=\"db-clone-m\"><nvpair id=\"db-clone-p\" \
         name=\"promotable\" value=\"true\"/></meta_attributes>{}</clone><group id=\"web\">{}{}</group>",
        primitive("vip"),
        primitive("db"),
        primitive("site"),
        primitive("cache"),
    );
    let op = |rsc: &str, action: &str, call: u32, code: u32| {
        format!(
            "<lrm_rsc_op id=\"{rsc}_{action}_0\" operation_key=\"{rsc}_{action}_0\" \
             operation=\"{action}\" interval=\"0\" call-id=\"{call}\" rc-code=\"{code}\" op-status=\"0\" \
             transition-key=\"1:1:{code}:4b9b5a5e-0f0e-4b8e-8f4e-111111111111\" last-rc-change=\"1\" \
             exec-time=\"20\"/>"
        )
    };
    let history = |rsc: &str, ops: String| {
        format!(
            "<lrm_resource id=\"{rsc}\" class=\"ocf\" provider=\"test\" type=\"{rsc}\">{ops}\
             </lrm_resource>"
        )
    };
    let first = [
        history("vip", op("vip", "start", 3, 0)),
        history("db", op("db", "start", 4, 0) + &op("db", "promote", 5, 0)),
        history("site", op("site", "start", 6, 0)),
        history("cache", op("cache", "monitor", 2, 7)),
    ];
    let second = [
        history("vip", op("vip", "monitor", 1, 7)),
        history("db", op("db", "start", 4, 0)),
        history("site", op("site", "monitor", 2, 7)),
        history("cache", op("cache", "monitor", 3, 7)),
    ];
    let state = |id: u32, histories: String| {
        format!(
            "<node_state id=\"{id}\" uname=\"node{id}\" in_ccm=\"true\" crmd=\"online\" \
             join=\"member\" expected=\"member\"><transient_attributes id=\"{id}\">\
             <instance_attributes id=\"status-{id}\"><nvpair id=\"status-{id}-f\" \
             name=\"fail-count-vip#monitor_10000\" value=\"2\"/><nvpair id=\"status-{id}-l\" \
             name=\"last-failure-vip#monitor_10000\" value=\"1571399000\"/><nvpair id=\"status-{id}-h\" \
             name=\"#health-disk\" value=\"green\"/></instance_attributes></transient_attributes><lrm \
             id=\"{id}\"><lrm_resources>{histories}</lrm_resources></lrm></node_state>"
        )
    };
    let nodes: String =
        (1..=3).map(|id| format!("<node id=\"{id}\" uname=\"node{id}\"/>")).collect();
    format!(
        "<cib crm_feature_set=\"3.19.0\" validate-with=\"pacemaker-3.9\" admin_epoch=\"0\" epoch=\"12\" \
         num_updates=\"34\" have-quorum=\"1\" dc-uuid=\"1\" \
         cib-last-written=\"Fri Oct 18 11:48:22 2019\"><configuration><crm_config>\
         <cluster_property_set id=\"o\"><nvpair id=\"o-s\" name=\"stonith-enabled\" value=\"true\"/>\
         </cluster_property_set></crm_config><nodes>{nodes}</nodes><resources>{resources}</resources>\
         <constraints><rsc_location id=\"cli-prefer-vip\" rsc=\"vip\" role=\"Started\" node=\"node1\" \
         score=\"INFINITY\"/></constraints></configuration><status>{}{}<node_state id=\"3\" \
         uname=\"node3\" in_ccm=\"false\" crmd=\"offline\" join=\"down\" expected=\"down\"/></status>\
         </cib>",
        state(1, first.concat()),
        state(2, second.concat()),
    )
}
