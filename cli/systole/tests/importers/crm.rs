//! Scripts and files for crmsh.

use crate::importers::random::Random;

const NAMES: [(&str, &str); 7] = [
    (
        "%PARTS",
        "«description=\"Front door\" ¦»«params fake=%VALUE ¦fake=%VALUE ¦params 2: rule %RULE fake=x params 1: fake=y ¦»«%OP ¦%OP op stop timeout=30s ¦»«meta %META ¦»«utilization cpu=2¦»",
    ),
    (
        "%RULE",
        "«rack eq 1¦defined rack¦#uname ne node1¦load number:lte 5¦date gt 2030-01-01¦date spec hours=9-16¦date in start=2030-01-01 end=2031-01-01»",
    ),
    ("%VALUE", "«plain¦'a b'¦\"say \\\"x\\\"\"¦\"a\\\\b\"¦\"c:\\d\"¦a=b¦x#y»"),
    (
        "%META",
        "«priority=«1¦2»¦resource-stickiness=«5¦INFINITY»¦migration-threshold=3 failure-timeout=60s»",
    ),
    (
        "%OP",
        "op «monitor interval=«10s¦1min»¦start timeout=40s interval=0¦monitor interval=7s on-fail=restart OCF_CHECK_LEVEL=10¦monitor interval=8s op_meta x=1»",
    ),
    ("%SCORE", "«inf¦-inf¦100¦-5¦INFINITY»:"),
    ("%NODE", "«node1¦node2»"),
];

/// Statements that are valid in any combination; no two have the same id.
const RESOURCES: [&str; 6] = [
    "primitive a ocf:pacemaker:Dummy %PARTS",
    "primitive b ocf:pacemaker:Dummy %PARTS",
    "primitive c «ocf:pacemaker:Dummy %PARTS¦ping params host_list=192.0.2.1»",
    "primitive s ocf:pacemaker:Stateful op monitor interval=5s role=«Master¦Promoted»",
    "group g b «solo ¦»«description=both ¦»«params fake=shared ¦»«meta %META¦»",
    "clone both s «params fake=shared ¦»meta promotable=true",
];
const OTHERS: [&str; 14] = [
    "primitive db ocf:pacemaker:Dummy %PARTS",
    "group shop «db files last¦files last¦files db last meta %META»",
    "location l1 «a¦g¦shop¦/^a/¦{ a c }» «resource-discovery=never ¦»%SCORE %NODE",
    "location l2 «a¦both» rule «%SCORE ¦rack: ¦$role=Master %SCORE »%RULE« and %RULE¦ or %RULE¦»",
    "location home «a¦c» %SCORE %NODE",
    "colocation c1 %SCORE «a both:Master¦a g node-attribute=rack¦a c g¦( a c ) both:Promoted»",
    "order o1 «Mandatory: ¦optional: ¦inf: ¦0: ¦»«both:promote a:start¦a g¦a c sequential=false¦[ a c ] g¦a c:stop g:stop»« symmetrical=false¦»",
    "rsc_ticket t1 site: «a¦both:Master¦a c»« loss-policy=fence¦»",
    "tag front«:¦» a «c¦g»",
    "property «cib-bootstrap-options: ¦»«no-quorum-policy=«stop¦freeze»¦cluster-recheck-interval=«1min¦2min»»",
    "rsc_defaults «rsc-options: ¦»%META",
    "op_defaults timeout=«30s¦40s»",
    "node «1: ¦$id=\"1\" »node1 «attributes rack=«1¦2»¦utilization cpu=4»",
    "fencing_topology «node1: a c node2: a,c¦a c¦pattern:node.* a attr:rack=1 c»",
];

/// Breaks the line at some of the places where `crm configure show` does.
fn wrapped(random: &mut Random, statement: &str) -> String {
    let breaks = [
        (" op ", "« ¦ \\\n\t»op "),
        (" meta ", "« ¦ \\\n\t»meta "),
        (" rule ", "« ¦ \\\n\t»rule "),
    ];
    let statement = random.expand(statement, &NAMES);
    random.expand(statement.trim_end(), &breaks) + "\n"
}

/// Definitions in any order, as for `crm configure load update`.
pub(crate) fn file(random: &mut Random) -> String {
    let mut all = RESOURCES.to_vec();
    all.extend(OTHERS.into_iter().filter(|_| random.below(3) > 0));
    let mut text = "# a comment\n".to_owned();
    while !all.is_empty() {
        let statement = all.swap_remove(random.below(all.len()));
        text += &wrapped(random, statement);
    }
    text
}

/// Commands, some of which are repeated or create existing objects.
pub(crate) fn script(random: &mut Random) -> String {
    let mut script = "#!/bin/bash\nTEXT='two words'\ncrm -F configure <<'END'\n".to_owned();
    let others: Vec<&str> = (0..14).map(|_| random.pick(&OTHERS)).collect();
    for statement in RESOURCES.into_iter().chain(others).chain([RESOURCES[0], "commit"]) {
        script += &wrapped(random, statement);
    }
    // No member of a set of two is cloned: crmsh would turn the set into a pair and lose its options, unlike the import.
    let call = "END\n«sudo ¦»crm -F configure «primitive d ocf:pacemaker:Dummy params fake=«\"$TEXT\"¦'\"x\"'¦'a\\b'»¦\
                clone copies «g¦shop»¦monitor c 20s:40s¦location l3 a rule -inf: '#uname' eq node2»« >/dev/null¦»\n";
    script + &random.expand(call, &[])
}

/// Commands that change the objects of earlier ones.
pub(crate) fn edits(random: &mut Random) -> String {
    let script = "\
crm -F configure <<'END'
primitive a ocf:pacemaker:Dummy params fake=one op monitor interval=10s op start interval=0s timeout=20s
primitive b ocf:pacemaker:Dummy
primitive c ocf:pacemaker:Dummy
group g a
«clone copies g¦»
location l1 b 5: node1
order o1 Mandatory: c shop
modgroup g add b« before a¦ after a¦»
modgroup shop «add solo after files¦remove db¦add solo»
set a.«fake two¦start.timeout 50s¦monitor.10s.timeout 9s»
«rename c d¦rename l1 l2¦delete o1 c¦delete l1»
commit
END
crm resource «meta a set priority 5¦param a set fake three¦param db delete fake¦utilization b set cpu 2»
";
    random.expand(script, &[])
}
