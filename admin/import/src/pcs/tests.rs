use crate::agents::Agents;
use crate::pasted::without_prompts;
use crate::state::ImportState;
use crate::testing::{Imported, no_word_is_dropped};

const METADATA: &str = r#"<resource-agent name="y"><actions><action name="start" timeout="90s"/>
<action name="monitor" interval="10s" depth="0"/><action name="monitor" interval="10s" role="Master"/>
<action name="meta-data" timeout="5s"/></actions></resource-agent>"#;

fn read(found: &mut ImportState, text: &str) -> anyhow::Result<()> {
    let text = without_prompts(text, |_| false, &mut found.notes);
    super::read(found, &text, &mut Agents::with_metadata("ocf:x:y", METADATA))
}

fn alone(text: &str) -> Imported {
    Imported::alone(read, text)
}

#[track_caller]
fn in_cluster(text: &str) -> Imported {
    Imported::in_cluster(read, text)
}

#[test]
fn no_word_of_any_command_is_dropped() {
    let script = "\
pcs resource create a ocf:x:y p=1 op monitor interval=9s start timeout=5s meta m=1 --disabled
pcs resource create b ocf:x:y promotable b-all clone-max=2
pcs resource create c ocf:x:y --group shop --before db
pcs resource update a p=2 op monitor interval=8s meta m=
pcs resource meta shop priority=1
pcs resource op add a stop timeout=9s
pcs resource utilization a cpu=1
pcs resource enable a
pcs resource group add g a
pcs resource clone g meta interleave=true
pcs resource bundle create box container podman image=i network control-port=3121 port-map port=80 meta m=1
pcs resource defaults update resource-stickiness=5
pcs resource op defaults set create id=slow meta timeout=9s rule op monitor
pcs stonith create f fence_x p=1 op monitor interval=9s
pcs stonith level add 2 beta f id=second
pcs constraint location shop prefers alpha=5
pcs constraint location add l shop beta 7 resource-discovery=never
pcs constraint location shop rule score=5 rack lt integer 3 or date-spec hours=9-17
pcs constraint order promote b-all then start shop kind=Optional
pcs constraint order set shop solo sequential=false set box setoptions kind=Optional
pcs constraint colocation add shop with master b-all 100 node-attribute=site
pcs constraint ticket add t solo loss-policy=stop
pcs property set no-quorum-policy=freeze
pcs node attribute alpha rack=1
pcs tag create all shop solo";
    no_word_is_dropped(read, script, 1);
}

#[test]
fn the_output_of_pcs_is_imported() {
    alone(
        "pcs resource bundle create box \\\n  container podman \\\n    image=web:1 replicas=2 \\\n  \
         network ip-range-start=192.0.2.20 \\\n  port-map port=80 \\\n  storage-map source-dir=/srv \
         target-dir=/data options=ro;\npcs resource create app ocf:heartbeat:apache op monitor \
         interval=9s bundle box;\npcs resource create --no-default-ops --force -- vip \
         ocf:heartbeat:IPaddr2 \\\n  ip=192.0.2.10 \\\n  op \\\n    monitor interval=10s id=vip-m \
         timeout=20s \\\n    start timeout=9s;\npcs resource create --force -- db ocf:pacemaker:Stateful \
         \\\n  meta migration-threshold=3 op monitor interval=9s;\npcs resource group add web \\\n  vip;\n\
         pcs resource clone db db-clone \\\n  meta promotable=true\n",
    )
    .warns(&[])
    .has(&[
        "<podman image='web:1' replicas='2'/><network ip-range-start='192.0.2.20'><port-mapping",
        "source-dir='/srv' target-dir='/data' options='ro'/></storage><primitive id='app'",
        "<op id='vip-m' name='monitor' interval='10s' timeout='20s'/><op id='vip-start-0s'",
        "<group id='web'><primitive id='vip'",
        "<clone id='db-clone'><meta_attributes",
    ]);
}

#[test]
fn constraints_keep_their_options() {
    alone(
        "pcs constraint colocation add fs with d-clone INFINITY with-rsc-role=Master\n\
         pcs constraint colocation add backup with fs -INFINITY node-attribute=site\n\
         pcs constraint colocation add master with slave db\n\
         pcs constraint location %vip avoids c d=-5\n\
         pcs constraint location add l regexp%v.* a score=5 resource-discovery=never\n\
         pcs constraint order promote db then web nonsymmetrical kind=optional\n\
         pcs stonith level add 1 attrib%rack=1 f g id=fl\n",
    )
    .warns(&[])
    .has(&[
        "with-rsc='d-clone' score='INFINITY' with-rsc-role='Promoted'",
        "score='-INFINITY' node-attribute='site'",
        "rsc='master' with-rsc='db' with-rsc-role='Unpromoted'",
        "rsc='vip' node='c' score='-INFINITY'",
        "rsc='vip' node='d' score='5'",
        "id='l' rsc-pattern='v.*' node='a' score='5' resource-discovery='never'",
        "first-action='promote' then='web' then-action='start' symmetrical='false' kind='Optional'",
        "id='fl' index='1' devices='f,g' target-attribute='rack' target-value='1'",
    ]);
}

#[test]
fn rules_are_evaluated_from_left_to_right() {
    alone("pcs constraint location v rule 'defined a or b eq integer 1 and (defined c)'")
        .warns(&[])
        .has(&[
            "<rule id='location-v-rule' boolean-op='and' score='INFINITY'><rule",
            "attribute='b' operation='eq' type='integer' value='1'/></rule><expression",
        ]);
}

#[test]
fn operations_get_the_defaults_of_pcs_and_of_the_agent() {
    alone("pcs resource create a ocf:x:y op monitor timeout=30s\npcs resource create b ocf:x:y --no-default-ops")
        .warns(&[])
        .has(&[
            "name='monitor' interval='60s' timeout='30s'/><op id='a-start-0s' name='start' interval='0s' timeout='90s'/></op",
            "<op id='b-monitor-10s' name='monitor' interval='10s'/><op id='b-monitor-11s' name='monitor' interval='11s' role='Promoted'/></op",
        ]);
    alone("pcs resource create web apache op start timeout=9s")
        .warns(&[(1, "web is monitored every 10 seconds")])
        .has(&["<op id='web-monitor-10s' name='monitor' interval='10s'/>"]);
}

#[test]
fn resources_join_the_groups_of_the_cluster() {
    let imported = in_cluster(
        "pcs resource create web ocf:x:y p=1 --group=shop\npcs resource group add shop solo --after files",
    );
    assert_eq!(imported.warns(&[]).members(Some("shop")), ["files", "solo", "db", "web"]);
    // The id that web's parameters would get is taken.
    imported.has(&["value='geheim'"]);
}

#[test]
fn existing_objects_are_not_deleted() {
    let imported = in_cluster(
        "pcs resource create db ocf:x:z\npcs resource create home ocf:x:y\n\
         pcs resource group add other files db\npcs resource delete solo\n\
         pcs constraint order solo then db id=first",
    );
    imported.warns(&[
        (1, "already has the primitive 'db'"),
        (2, "already has the rsc_location 'home'"),
        (3, "would delete the cluster's group shop"),
        (4, "not supported"),
        (5, "already has the fencing-level 'first'"),
    ]);
    assert_eq!(imported.xml, in_cluster("").xml);
}

#[test]
fn repeated_commands_behave_as_in_pcs() {
    in_cluster(
        "pcs resource defaults migration-threshold=2\npcs resource defaults update migration-threshold=3\n\
         pcs property set a=1 b=1\npcs property set a=2\npcs property unset b c\n\
         pcs constraint location solo prefers alpha=7\npcs constraint location solo avoids alpha\n\
         pcs constraint order solo then shop\npcs constraint order stop solo then stop shop\n\
         pcs constraint order start solo then shop kind=Optional\n\
         pcs resource update db password= port=1\npcs resource update db port=2\n",
    )
    .warns(&[(6, "replaces the cluster's constraint home"), (10, "duplicates the constraint")])
    .has(&[
        "value='1'/><nvpair id='own-migration-threshold' name='migration-threshold' value='3'/></meta",
        "name='a' value='2'/></cluster_property_set>",
        "<constraints><rsc_location id='location-solo-alpha--INFINITY'",
        "id='order-solo-shop-mandatory-2' first='solo' first-action='stop'",
        "name='port' value='2'",
    ])
    .lacks(&["geheim", "Optional", "score=\"7\""]);
}

#[test]
fn the_forms_of_old_versions_are_imported() {
    alone(
        "pcs resource create p ping op monitor interval=9s --clone interleave=true\n\
         pcs resource create d ocf:x:y meta master-max=1 --master\n\
         pcs resource create e ocf:x:y\npcs resource master e-both e notify=true\n",
    )
    .warns(&[])
    .has(&[
        "name='interleave' value='true'/></meta_attributes><primitive id='p' class='ocf' provider='pacemaker'",
        "<nvpair id='d-master-meta_attributes-master-max'",
        "<nvpair id='e-both-meta_attributes-promotable'",
    ]);
}

#[test]
fn pasted_commands_are_read_with_a_warning() {
    alone("$ sudo pcs resource create a ocf:x:y \\ \r\n ip=192.0.2.1\r\n$ pcs constraint location a avoids n{1,2}\r\n")
        .warns(&[(1, "after the backslash"), (3, "braces")])
        .has(&["value='192.0.2.1'", "node='n1'", "node='n2'"]);
}

#[test]
fn invalid_command_is_skipped_entirely() {
    alone(
        "\npcs acl role create x\nrm x\npcs resource create v ocf:x:y ip=$VIP\n\
         pcs resource create w ocf:x:y --group g --before missing\n\
         pcs constraint colocation add a with b colour=red\n\
         pcs resource bundle create b container podman image=i replicas=1000000\n\
         pcs property set a=b=\n",
    )
    .warns(&[
        (2, "'pcs acl role create …' is skipped"),
        (3, "not a pcs command"),
        (4, "the value of $VIP is not known"),
        (5, "'missing' does not exist"),
        (6, "colour"),
        (7, "at most 1000 replicas"),
        (8, "ends with '='"),
    ])
    .has(&["<resources/><constraints/>"]);
}

#[test]
fn constraints_move_to_the_new_clone_of_their_resource() {
    in_cluster("pcs constraint order solo then shop\npcs constraint ticket add t solo\npcs resource clone solo")
        .warns(&[(3, "the constraint home now refers to solo-clone")])
        .has(&["id='home' rsc='solo-clone'", "first='solo-clone'", "ticket='t' rsc='solo'"]);
}

#[test]
fn a_misspelt_option_of_an_operation_is_not_taken_for_a_parameter() {
    alone("pcs resource create a ocf:x:y op monitor intervall=2s")
        .warns(&[(1, "did you mean 'interval'?")])
        .lacks(&["intervall"]);
    alone("pcs resource create a ocf:x:y op monitor interval=2s OCF_CHECK_LEVEL=10").warns(&[]);
}

#[test]
fn skipped_placement_comes_before_the_noise_of_an_installer() {
    let noise = "echo 'pcs constraint order x then y'\nmkdir -p /srv/a\n".repeat(200);
    let script = format!(
        "#!/bin/bash\n{noise}pcs status\npcs cluster enable --all\n\
         pcs property set a=1\n\
         pcs constraint order $FIRST then b\n\
         if true; then pcs -f cib resource group add g a; fi\n\
         ssh n1 'pcs resource ban a n1'\n\
         OUT=$(pcs constraint colocation add a with b)\n"
    );

    let notes = alone(&script).notes;
    let expected = [
        "line 405: 'pcs constraint order $FIRST …' is skipped",
        "line 406: 'pcs resource group add …' is skipped",
        "line 407: 'ssh …' is skipped",
        "line 408: 'OUT= …' is skipped",
        "line 403: 'pcs cluster enable …' is skipped",
        "401 commands that do not configure the cluster are skipped: \
         'echo' (lines 2, 4, 6, 8, 10 and 195 more), 'mkdir' (lines 3, 5, 7, 9, 11 and 195 more), \
         'pcs status' (line 402)",
    ];
    assert_eq!(notes.len(), expected.len(), "{notes:#?}");
    for (at, (note, start)) in notes.iter().zip(expected).enumerate() {
        assert!(note.starts_with(start), "{notes:#?}");
        assert_eq!(note.contains("where or in which order"), at < 4, "{note}");
    }
}

#[test]
fn arguments_after_a_missing_backslash_are_reported() {
    alone(
        "pcs resource create a ocf:x:y\n  ip=192.0.2.1\n  op monitor interval=9s\n  --group g\n\
         pcs property set a=1\nname=b\npcs resource create $name ocf:x:y\nrc=$?\n",
    )
    .warns(&[
        (2, "continue the previous"),
        (3, "continue the previous"),
        (4, "in which order"),
    ]);
}

#[test]
fn pushing_a_file_that_the_script_did_not_edit_is_reported() {
    alone("pcs cluster cib a\npcs -f a property set x=1\npcs cluster cib-push a\npcs cluster cib-push b")
        .warns(&[(4, "load it with 'systole apply'")]);
}
