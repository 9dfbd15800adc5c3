use crate::agents::Agents;
use crate::pasted::without_prompts;
use crate::state::ImportState;
use crate::testing::{Imported, no_word_is_dropped};

fn read(found: &mut ImportState, text: &str) -> anyhow::Result<()> {
    let text = without_prompts(text, super::is_statement, &mut found.notes);
    super::read(found, &text, &Agents::default())
}

fn alone(text: &str) -> Imported {
    Imported::alone(read, text)
}

#[track_caller]
fn in_cluster(text: &str) -> Imported {
    Imported::in_cluster(read, text)
}

#[test]
fn no_word_of_any_statement_is_dropped() {
    let script = "\
node 1: alpha description=x attributes rack=1 utilization cpu=2
rsc_template t Dummy params p=1
primitive a @t description=x params $id=shared 2: rule #uname eq alpha p=1 meta m=1 utilization cpu=1
primitive b Dummy p=1 operations $id=ops op monitor interval=9s op_params q=1 op_meta r=1
primitive c Dummy params $id-ref=shared
group g a b description=x params p=1 meta m=1
ms both c params p=1 meta clone-max=2
monitor c:Master 7s:20s
tag all: g both
location l g role=Started 5: beta
location m { g both } rule $id=r $role=Master -inf: defined x or y number:lte 3 or date spec hours=9
colocation n inf: g both:Master node-attribute=site
order o Optional: ( g both ) solo symmetrical=false
rsc_ticket k site: g loss-policy=stop
fencing_topology beta: solo pattern:a.* solo
property no-quorum-policy=freeze
rsc_defaults more: resource-stickiness=2
op_defaults op-options timeout=600
primitive d Dummy p=1
modgroup g add d before b
modgroup g remove a
set d.p 2
resource meta d set priority 1
rename d e
delete o k";
    no_word_is_dropped(read, script, 0);
}

#[test]
fn resources_keep_their_parts() {
    alone(
        "group all vip web description=Both params fake=shared meta target-role=Started\n\
         primitive vip IPaddr2 description=\"Front door\" \\\n\tparams ip=192.0.2.1 path=\"a\\\\b c:\\d\" \\\n\t\
         op monitor interval=10s OCF_CHECK_LEVEL=10 \\\n\tmeta priority=3 \\\n\nprimitive web systemd:nginx\n\
         ms b a meta clone-max=2\nprimitive a ping\n",
    )
    .warns(&[])
    .has(&[
        "<group id='all' description='Both'><instance_attributes",
        "name='fake' value='shared'",
        "provider='heartbeat' type='IPaddr2' description='Front door'",
        "name='path' value='a\\b c:\\d'",
        "<op id='vip-monitor-10s' name='monitor' interval='10s'><instance_attributes",
        "<primitive id='web' class='systemd' type='nginx'/></group>",
        "name='promotable' value='true'/></meta_attributes><primitive id='a' class='ocf' provider='pacemaker'",
    ]);
}

#[test]
fn constraints_are_imported() {
    alone(
        "node $id=\"1\" a\nlocation l vip rule -inf: \\\n #uname eq a or ping number:lte 0 rule pingd: defined pingd\n\
         location m /v.*/ role=Master 50: b\ncolocation c inf: web db:Master\n\
         order o db:promote web:start\norder p optional: (a b) c\norder q Mandatory: a b sequential=false\n\
         location d vip rule date in start=2026-12-24 days=3\n\
         fencing_topology x,y z pattern:b.* x attr:rack=1 z\n",
    )
    .warns(&[])
    .has(&[
        "boolean-op='or'><expression id='l-rule-0' attribute='#uname' operation='eq'",
        "attribute='ping' operation='lte' type='number' value='0'",
        "<rsc_location id='l-part-2' rsc='vip'><rule id='l-part-2-rule' score-attribute='pingd'",
        "rsc-pattern='v.*' role='Promoted' node='b' score='50'",
        "with-rsc='db' with-rsc-role='Promoted' score='INFINITY'",
        "first='db' first-action='promote' then='web' then-action='start'",
        "kind='Optional'><resource_set id='p-set-0' sequential='false'><resource_ref id='a'/><resource_ref id='b'/></resource_set><resource_set id='p-set-1'>",
        "<resource_set id='q-set-0' sequential='false'>",
        "operation='in_range' start='2026-12-24'><duration",
        "index='2' devices='z' target='a'",
        "index='1' devices='x' target-pattern='b.*'",
        "target-attribute='rack' target-value='1'",
    ]);
}

#[test]
fn options_are_merged() {
    in_cluster(
        "property cib-bootstrap-options: a=1 dc-version=1\nproperty a=2\nproperty hana: b=1\n\
         rsc_defaults resource-stickiness=2\nop_defaults timeout=1s\nop_defaults op-options: timeout=2s\n",
    )
    .warns(&[(1, "the cluster sets them automatically: dc-version")])
    .has(&[
        "name='a' value='2'",
        "<cluster_property_set id='hana'><nvpair id='hana-b'",
        "<nvpair id='own-s' name='resource-stickiness' value='2'/>",
        "<meta_attributes id='op-options'><nvpair id='op-options-timeout' name='timeout' value='2s'/></meta",
    ])
    .lacks(&["dc-version"]);
}

#[test]
fn definition_replaces_existing_one_in_place() {
    let imported = in_cluster("primitive files Dummy\nprimitive db Dummy params port=1");
    imported.warns(&[(2, "removes these existing settings: password")]).has(&["name='port'"]);
    assert_eq!(imported.members(Some("shop")), ["files", "db"]);

    let imported = in_cluster("group other files\ngroup shop db");
    imported.warns(&[(2, "files is no longer a member of shop")]);
    assert_eq!(imported.members(None), ["shop", "solo", "other"]);
    assert_eq!(imported.members(Some("other")), ["files"]);
}

#[test]
fn unrelated_objects_are_not_deleted() {
    let imported =
        in_cluster("primitive shop Dummy\ngroup other db\nclone home solo\ngroup shop shop");
    imported.warns(&[
        (1, "already has the group 'shop'"),
        (2, "db already belongs to shop"),
        (3, "already has the rsc_location 'home'"),
        (4, "shop cannot contain shop"),
    ]);
    assert_eq!(imported.xml, in_cluster("").xml);
    in_cluster("fencing_topology alpha: solo")
        .warns(&[(1, "are kept: first")])
        .has(&["id='first'"]);
}

#[test]
fn importing_a_file_again_changes_nothing() {
    let text = "primitive a Dummy params p=1 op monitor interval=9s\nprimitive b Dummy\ngroup g a b\n\
                clone c g\nlocation l c rule defined x rule defined y\norder o c shop solo\n\
                fencing_topology alpha: solo beta: solo\nrsc_defaults more: a=1\ntag t c\n";
    let first = in_cluster(text);
    assert_eq!(first.then(read, text).warns(&[]).xml, first.xml);
}

#[test]
fn commands_are_applied_in_their_order() {
    let imported = in_cluster(
        "IP=192.0.2.1\nsudo crm -F configure primitive a Dummy params ip=$IP note='a b'\n\
         crm configure primitive db Dummy\ncrm configure <<EOF\nprimitive b Dummy \\\n  params ip=$IP\n\
         group g a solo\ncommit\nEOF\ncrm resource start a\ncrm configure\n\
         location l b rule #uname eq alpha\n",
    );
    imported
        .has(&["value='192.0.2.1'", "value='a b'", "id='home' rsc='g'", "attribute='#uname'"])
        .warns(&[
            (3, "already has the primitive 'db'"),
            (7, "the constraint home now refers to g"),
            (10, "only the commands of 'crm configure'"),
        ]);
}

#[test]
fn masked_password_is_restored_or_omitted() {
    let text = "primitive db stonith:fence_x params ip=a password=\"******\" plug=\"*\"\n";
    in_cluster(text).warns(&[]).has(&["value='geheim'"]);
    let imported = alone(text);
    assert!(
        imported.notes[0].contains("the value of password of db is redacted"),
        "{:?}",
        imported.notes
    );
    imported.lacks(&["password"]).has(&["value='*'"]);
}

#[test]
fn skipped_input_is_reported_with_line_number() {
    alone(
        "primitive a Dummy params x=\"1\n\ngroup g x\nacl_target ann look\nprimitive b Dummy params $x:state=1\n\
         location m vip rule $id-ref=r\norder o ( a b\n",
    )
    .warns(&[
        (1, "a quotation mark is not closed"),
        (3, "'group g …' is skipped: the resource 'x' does not exist"),
        (4, "not supported"),
        (5, "'$x:state=…' is not expected"),
        (6, "no rule with the id 'r'"),
        (7, "brackets do not match"),
    ])
    .has(&["<resources/><constraints/>"]);
}

#[test]
fn modgroup_changes_the_members_of_a_group() {
    let definitions =
        "group g a\nprimitive a Dummy\nprimitive b Dummy\nprimitive c Dummy\nclone all g\n";
    let edits = "modgroup g add b\nmodgroup g add c before b\nmodgroup g add solo after a\n\
                 modgroup shop remove files\n";
    let imported = in_cluster(&format!("{definitions}{edits}"));
    assert_eq!(imported.warns(&[]).members(Some("g")), ["a", "solo", "c", "b"]);
    assert_eq!(imported.members(None), ["shop", "all", "files"]);
    imported.has(&["id='home' rsc='solo'"]);

    let imported = in_cluster("sudo crm configure modgroup shop add solo before db");
    assert_eq!(imported.warns(&[]).members(Some("shop")), ["files", "solo", "db"]);
}

#[test]
fn an_impossible_modgroup_is_the_first_warning() {
    let imported = in_cluster(
        "acl_target ann look\nmodgroup shop add db\nmodgroup solo add db\nmodgroup shop remove solo\n\
         modgroup shop add solo after home\n",
    );
    imported.warns(&[
        (1, "not supported"),
        (2, "db already belongs to shop"),
        (3, "not a group"),
        (4, "solo is not in the group shop"),
        (5, "'home' does not exist"),
    ]);
    assert!(imported.notes[0].starts_with("line 2: "), "{:?}", imported.notes);
    assert_eq!(imported.xml, in_cluster("").xml);
}

#[test]
fn an_id_without_a_colon_does_not_lose_the_options() {
    alone(
        "op_defaults op-options timeout=600\nrsc_defaults options resource-stickiness=7\n\
         property cib-bootstrap-options a=1\nproperty maintenance-mode true\n",
    )
    .warns(&[(2, "'options' is ignored"), (4, "is skipped")])
    .has(&[
        "id='op-options-timeout' name='timeout' value='600'",
        "id='rsc-options-resource-stickiness'",
        "name='a' value='1'",
    ]);
}

#[test]
fn settings_of_earlier_objects_are_changed() {
    in_cluster(
        "primitive a Dummy params p=1 q=1 op monitor interval=9s op monitor interval=1m op start timeout=1\n\
         set a.p 2\nset a.start.timeout 30s\nset a.monitor.60s.timeout 5s\nset a.monitor.timeout 6s\n\
         set a.missing 1\n",
    )
    .warns(&[(5, "more than one operation 'monitor'"), (6, "has no setting 'missing'")])
    .has(&["name='p' value='2'", "interval='0s' timeout='30s'", "interval='1m' timeout='5s'"]);

    in_cluster("crm resource meta shop set priority 7\ncrm resource param db delete password\n")
        .warns(&[])
        .has(&["name='priority' value='7'"])
        .lacks(&["geheim"]);
}

#[test]
fn objects_of_the_file_are_renamed_and_deleted() {
    let imported = in_cluster(
        "delete a\nprimitive a Dummy\nprimitive b Dummy\ngroup g a b\norder o g solo shop\n\
         location l a rule defined x rule defined y\ntag t a\nrename a one\ndelete g\ndelete g o l\n",
    );
    imported
        .warns(&[(1, "'a' does not exist"), (9, "o refers to g")])
        .has(&["<obj_ref id='one'/>"])
        .lacks(&["rsc_order", "l-part-2"]);
    assert_eq!(imported.members(None), ["shop", "solo", "one", "b"]);
}

#[test]
fn objects_of_the_cluster_are_neither_renamed_nor_deleted() {
    in_cluster("primitive files Dummy\ndelete files\ndelete home\nrename solo single\n")
        .warns(&[(2, "neither deletes"), (3, "neither deletes"), (4, "neither deletes")])
        .has(&["<primitive id='files'", "id='home' rsc='solo'"]);
}

#[test]
fn statements_that_the_script_does_not_show_are_reported() {
    alone("echo 'order o a b' | crm configure\ncrm configure <<E\norder p $A b\nE\nset a.p 1\n")
        .warns(&[
            (1, "not a crm command"),
            (1, "from a pipe"),
            (3, "in which order"),
            (5, "'set …' is skipped"),
        ]);
}
