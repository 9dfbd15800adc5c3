//! Generates pcs scripts. The name pool is small, so commands repeat, collide and refer to existing objects.
//! Some are invalid, and must be skipped exactly when pcs rejects them.

use crate::importers::random::Random;

const NAMES: [(&str, &str); 9] = [
    (
        "%RULE",
        "«rack eq 1¦defined rack¦'#uname' ne node1¦load gt integer 5¦date gt 2030-01-01¦date-spec hours=9-16»",
    ),
    ("%VALUE", "«plain¦'a b'¦\"say \\\"x\\\"\"¦a\\ b¦$VALUE¦\"${TEXT}\"¦'$VALUE'¦a=b¦x#y¦'a\\b'»"),
    (
        "%META",
        "«priority=«1¦2»¦resource-stickiness=«5¦INFINITY»¦migration-threshold=3 failure-timeout=60s»",
    ),
    (
        "%OP",
        "«monitor interval=«10s¦30s¦1min»¦monitor timeout=30s¦start timeout=«40s¦50s»¦monitor interval=7s OCF_CHECK_LEVEL=10 on-fail=restart»",
    ),
    ("%SCORE", "«INFINITY¦-INFINITY¦100¦-5»"),
    // The cluster's resource 'last' is never moved: pcs would delete its group, and the import would not.
    ("%ANY", "«%P¦%P¦shop¦g¦s-clone¦s»"),
    ("%P", "«a¦b¦c¦solo¦db¦files»"),
    ("%NODE", "«node1¦node2»"),
    ("%GROUP", "«g¦g¦h¦shop»"),
];

const CREATE: &str = "ocf:pacemaker:Dummy «fake=%VALUE ¦»«op %OP ¦op %OP stop timeout=9s ¦»«meta %META ¦»«--disabled ¦--no-default-ops ¦¦»";

const COMMANDS: [&str; 24] = [
    "resource create «a¦b¦c¦c¦db» %CREATE«--group %GROUP¦--group=%GROUP¦--group shop --before last¦clone¦»",
    "resource update %P «fake=%VALUE¦fake=¦op %OP¦meta %META¦fake=%VALUE op %OP meta priority=»",
    "resource update s-clone «meta ¦»notify=true",
    "resource meta %ANY «%META¦priority=»",
    "resource op add %P %OP",
    "resource utilization %P cpu=«1¦2¦»",
    "resource «disable¦enable» %ANY",
    "resource group add %GROUP %P «%P¦»",
    "resource group add shop %P «--before¦--after» «db¦last»",
    "resource clone «a¦b¦g¦solo¦files» «interleave=true¦copies clone-max=2¦»",
    "resource defaults «update ¦»«%META¦priority=»",
    "resource op defaults «update ¦»timeout=«30s¦40s»",
    "constraint location %ANY «prefers¦avoids» «%NODE¦%NODE=«50¦-7»¦node{1,2}»",
    "constraint location add «home¦place» «%ANY¦regexp%^a» %NODE %SCORE «resource-discovery=never¦»",
    "constraint location %ANY rule «score=%SCORE ¦score-attribute=rack ¦»%RULE« and %RULE¦ or %RULE and %RULE¦»",
    "constraint order «start ¦stop ¦»«a¦b¦shop¦db» then «start ¦»«c¦solo¦files¦s-clone» «kind=Optional¦symmetrical=false¦id=first¦--force¦»",
    "constraint order set «a¦shop» «b¦solo» «sequential=false ¦»«set s-clone action=promote ¦»«setoptions kind=Optional¦»",
    "constraint colocation add «a¦b¦shop» with «solo¦c¦s-clone¦master s-clone¦Promoted s-clone» «%SCORE¦» «node-attribute=rack¦id=together¦--force¦»",
    "constraint colocation add «a¦solo» with s-clone %SCORE with-rsc-role=Master",
    "constraint colocation set «a¦shop» «b¦solo» «set s-clone role=Promoted ¦»«setoptions score=%SCORE¦»",
    "constraint ticket add «site¦other» «a¦shop¦Promoted s-clone» «loss-policy=«stop¦fence»¦»",
    "property set --force «no-quorum-policy=«stop¦freeze¦»¦cluster-recheck-interval=«1min¦2min»»",
    "node «attribute¦utilization» %NODE rack=«1¦2»",
    "tag create «front¦back» «a¦shop» «b¦solo»",
];

/// Ways to write a command in a script.
const FORMS: [&str; 8] = [
    "pcs %C\n",
    "pcs %C\n",
    "sudo pcs %C  # it's a comment\n",
    "$PCS %C; ",
    "pcs \\\n    %C >/dev/null 2>&1\n",
    "pcs %C || true\n",
    "for i in 1 2; do\n  pcs %C\ndone\n",
    "( pcs %C )\n",
];

pub(crate) fn script(random: &mut Random) -> String {
    let mut commands = vec![
        "resource create a %CREATE",
        "resource create b %CREATE«--group g¦»",
        "resource create s ocf:pacemaker:Stateful «op monitor interval=5s role=Master ¦»promotable «promoted-max=1¦--disabled¦»",
    ];
    commands.extend((0..22).map(|_| random.pick(&COMMANDS)));
    let mut script = "#!/bin/bash\nPCS='sudo pcs'\nVALUE=v1 TEXT=\"two $VALUE\"\n".to_owned();
    for command in commands {
        let command = random.expand(&command.replace("%CREATE", CREATE), &NAMES);
        script += &random.pick(&FORMS).replace("%C", command.trim_end());
    }
    script + "\n"
}
