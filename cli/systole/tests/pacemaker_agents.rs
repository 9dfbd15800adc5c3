//! The `ocf:pacemaker` agents in `package/agents`, alone and compared with Pacemaker's.
//!
//! A scenario is a shell script with assertions, and the cluster's tools are mocks. In a comparison,
//! the two implementations take turns, so that each continues from the state that the other left.
#![cfg(test)]

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::process::Command;

use cib_xml::Doc;

const OURS: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/package/agents");
const INSTALLED: &str = "/usr/lib/ocf/resource.d/pacemaker";
const UNPACKED: &str = "/var/cache/systole-tests";

const PRELUDE: &str = r#"set -eu
mkdir bin run attributes
export PATH=$PWD/bin:$PATH HA_SBIN_DIR=$PWD/bin HA_VARRUN=$PWD/run HA_RSCTMP=$PWD/run
export OCF_RESOURCE_INSTANCE=r:1
ln -s "$SYSTOLE" bin/systole
mock() { printf '#!/bin/sh\n%s\n' "$2" >"bin/$1"; chmod +x "bin/$1"; }
mock logger 'echo "$*" >>syslog'
mock sleep 'exec /bin/sleep 0.1'
mock attrd_updater '[ ! -e disconnected ] || exit 102
# SysInfo of Pacemaker 3.0 repeats this option.
[ "$1 $2" != "-d -d" ] || shift
while getopts n:d:S:B:U:v:DQ option; do
    case $option in
    n) name=$OPTARG ;;
    d) echo "$OPTARG" >delay ;;
    [BUv]) verb=U value=$OPTARG ;;
    [DQ]) verb=$option ;;
    esac
done
case $verb in
U) printf %s "$value" >"attributes/$name" ;;
D) rm -f "attributes/$name" ;;
Q) value=$(cat "attributes/$name") && echo "name=\"$name\" host=\"a\" value=\"$value\"" ;;
esac'
given() { for pair; do export "OCF_RESKEY_$pair"; done; }
# call CODE ACTION [PARAMETER=VALUE...]
call() {
    program=$NEXT code=0
    NEXT=$OTHER OTHER=$program
    echo "$program: $*" >&2
    (action=$2; shift 2; given "$@"; exec "$program" "$action") >output 2>&1 || code=$?
    [ $code = "$1" ] || { cat output; echo "exited with $code"; exit 1; } >&2
}
holds() { [ "$(cat "$1")" = "$2" ] || { echo "$1 has '$(cat "$1")', not '$2'" >&2; exit 1; }; }
has() { holds "attributes/$1" "$2"; }
cycle() {
    call 7 monitor; call 0 start; call 0 monitor; call 0 start; call 0 stop; call 7 monitor
    call 3 unknown
}
"#;

const DUMMY: &str = r#"cycle
call 0 start envfile=told fake=x; grep -qx OCF_RESKEY_fake=x told
call 7 monitor CRM_meta_globally_unique=true
OCF_RESOURCE_INSTANCE=r:2; call 0 monitor
call 0 migrate_to; call 0 reload; call 7 monitor; call 0 migrate_from; call 0 monitor op_sleep=1
given state=other
call 7 monitor; call 1 start "fail_start_on=$(uname -n)"; call 0 monitor
export OCF_CHECK_LEVEL=30; call 1 monitor
OCF_CHECK_LEVEL=40; call 0 monitor; echo 190 >other; call 190 monitor
OCF_CHECK_LEVEL=10; call 0 validate-all; call 2 validate-all state=missing/file
call 6 validate-all op_sleep=long
"#;

const STATEFUL: &str = r#"mock crm_attribute 'echo "$*" >score'
cycle; holds score '--promotion -D'
call 7 promote; call 7 demote; call 0 start; holds score '--promotion -v 5'
call 0 promote; rm score; call 8 monitor CRM_meta_interval=1000; test ! -e score
call 8 monitor; holds score '--promotion -v 10'
call 8 start; call 8 stop; call 0 notify; call 0 demote; call 0 monitor
echo other >run/Stateful-r.state; call 1 monitor
echo 9 >run/Stateful-r.state.rc; call 9 monitor
"#;

const ATTRIBUTE: &str = r#"call 0 stop; test ! -e attributes/opa-r:1
cycle; has opa-r:1 0
given name=site 'active_value=a "b" $c' inactive_value=off
call 0 migrate_from; has site 'a "b" $c'; call 0 monitor
call 1 monitor active_value=on; call 0 reload active_value=on; has site on
call 0 migrate_to; has site off
echo on >attributes/site; call 1 monitor; call 0 stop
call 6 validate-all active_value=off
touch disconnected; call 1 start; call 7 monitor
"#;

const PING: &str = r#"mock ping 'echo "$*" >sent; case $* in *down) exit 1 ;; esac'
mock fping 'echo "$*" >sent; printf "a is alive\ndown is unreachable\n"; exit 1'
call 6 validate-all
given 'host_list=a down b' use_fping=0
cycle; test ! -e attributes/pingd
call 0 start; has pingd 2; holds delay 5s; holds sent '-n -q -W 2 -c 3 b'
call 0 monitor multiplier=010 timeout=1min attempts=1 'options=-I lo'
has pingd 20; holds sent '-n -q -W 60 -c 1 -I lo b'
call 0 monitor timeout=500ms failure_score=2; holds sent '-n -q -W 5 -c 3 b'
call 1 monitor failure_score=3
call 0 monitor use_fping=1; has pingd 1; holds sent '-r 3 -t 666 -B 1.0 a down b'
call 7 monitor name=other
given CRM_meta_globally_unique=true; cycle
call 0 start; touch disconnected; call 1 monitor; call 0 stop
"#;

const SMART: &str = r#"mock smartctl 'echo "$*" >>asked
for drive; do :; done
read -r support result degrees <"${drive#/dev/}"
echo "SMART support is: $support
SMART overall-health self-assessment test result: $result
194 Temperature_Celsius 0x0022 036 045 000 Old_age Always - $degrees (Min/Max 20/45)"'
given "smartctl=$PWD/bin/smartctl" 'drives=/dev/one /dev/two'
echo Enabled PASSED 30 | tee one >two
cycle; test ! -e 'attributes/#health-smart'
call 0 start
for pair in -1:red 0:yellow 5:green 55:green 60:yellow 61:red; do
    echo Enabled PASSED ${pair%:*} >two; call 0 monitor; has '#health-smart' ${pair#*:}
done
call 0 monitor temp_upper_limit=70 'devices=ata sat'; has '#health-smart' green
grep -qxe '-d sat -A /dev/two' asked
echo Enabled FAILED 30 >two; call 0 monitor; has '#health-smart' red
echo Disabled >two; call 5 monitor
call 2 validate-all devices=ata; call 2 validate-all drives=one
"#;

const SYSINFO: &str = r#"mock df 'echo header; case $* in *log) echo a 9G 7G 1.5G ;; *) echo b 3T 1T 2.0T ;; esac'
cycle; has root_free 2048; has arch "$(uname -m)"; has os "Linux-$(uname -r)"
given disks=/var/log
call 0 start min_disk_free=1; has var_log_free 1; has '#health_disk' red
call 0 monitor disk_unit=m min_disk_free=1GB; has var_log_free 1536; has '#health_disk' green
call 0 monitor disk_unit=B delay=3s; has root_free 2199023255552; holds delay 3s
call 6 validate-all min_disk_free=much
"#;

const CLUSTERMON: &str = r#"mock crm_mon 'if [ "$1" = child ]; then
    echo $$ >ready
    while [ -e ready ]; do sleep 1; done
    exit
fi
printf "%s\n" "$@" >arguments
"$0" child "$@" >/dev/null 2>&1 &
cat ready >pid'
mkfifo ready
given "pidfile=$PWD/pid" "htmlfile=$PWD/the page" 'extra_options=-e "a b"'
call 7 monitor; call 0 start; call 0 monitor
for word in 15 'a b' "--output-to=$PWD/the page"; do grep -qxe "$word" arguments; done
call 0 stop; call 7 monitor; call 2 validate-all update=0
"#;

const PORTABLE: [(&str, &str); 8] = [
    ("Dummy", DUMMY),
    ("Stateful", STATEFUL),
    ("attribute", ATTRIBUTE),
    ("ping", PING),
    ("HealthSMART", SMART),
    ("SysInfo", SYSINFO),
    ("ClusterMon", CLUSTERMON),
    ("remote", "call 1 start; call 1 monitor; call 3 unknown"),
];

/// Both `top` and `/proc/stat` report 40% idle time and 12% I/O wait time.
const CPU_TIMES: &str = r#"mount -t tmpfs mock /proc
mock top 'echo "%Cpu(s): 48.0 us,  0.0 sy,  0.0 ni, 40.0 id, 12.0 wa,  0.0 hi,  0.0 si,  0.0 st"'
echo cpu 9000 0 0 10 10 0 0 0 0 0 >/proc/stat
mock sleep 'set -- $(cat /proc/stat); echo cpu $(($2 + 96)) 0 0 $(($5 + 80)) $(($6 + 24)) 0 0 0 0 0 >/proc/stat'
cycle; call 0 start; call 6 validate-all red_limit=high
case $NEXT in
*CPU) name='#health-cpu' at=40 beyond=41; holds delay 30s ;;
*) name='#health-iowait' at=12 beyond=11; holds delay 5s ;;
esac
call 0 monitor yellow_limit=$at; has $name green
call 0 monitor red_limit=$at; has $name yellow
call 0 monitor red_limit=$beyond; has $name red
"#;

const HARDWARE: &str = r#"mount -t tmpfs mock /proc
printf 'processor\t: %s\nmodel name\t: Some CPU\nbogomips\t: 4800.00\n' 0 1 >/proc/cpuinfo
printf '%s: %s kB\n' MemTotal 2048000 MemFree 1 Inactive 103500 'Inactive(anon)' 9 SwapFree 0 >/proc/meminfo
call 0 start; has cpu_info 'Some CPU'; has cpu_speed 4800.00; has cpu_cores 2
has ram_total 2000; has ram_free 150; has free_swap 0
"#;

const IFSPEED: &str = r#"mount -t tmpfs mock /sys; mount -t tmpfs mock /proc
put() { mkdir -p "/sys/class/net/${1%/*}"; echo "$2" >"/sys/class/net/$1"; }
for link in a b bond vlan br ib; do put $link/carrier 1; put $link/operstate up; done
put a/speed 1000; put b/speed 10000
call 6 validate-all; call 6 validate-all ip=host
given iface=a; cycle; test ! -e attributes/ifspeed
call 0 start weight_base=10; has ifspeed 10
measures() { expected=$1; shift; call 0 monitor "$@"; has ifspeed $expected; }
measures 0 iface=missing
put bond/bonding/slaves 'a b'; put bond/bonding/active_slave b
put bond/bonding/mode 'active-backup 1'; measures 10000 iface=bond
put bond/bonding/mode '802.3ad 4'; measures 8800 iface=bond
put vlan/uevent DEVTYPE=vlan; ln -s ../bond /sys/class/net/vlan/lower_bond
mkdir -p /proc/net/vlan; echo 'vlan | 5 | bond' | tee /proc/net/vlan/vlan >/proc/net/vlan/config
measures 8800 iface=vlan
put br/bridge/root_id id-a; put br/bridge/stp_state 1
for port in a b; do put br/brif/$port/state 3; put br/brif/$port/designated_bridge id-$port; done
measures 1000 iface=br; measures 11000 iface=br 'bridge_ports=a b'
put br/brif/a/state 4; measures 0 iface=br
put ib/device/infiniband/0/ports/1/rate '100 Gb/sec (4X EDR)'; ln -s hfi1 /sys/class/net/ib/device/driver
measures 100000 iface=ib
ip link add name a up type veth peer name b; ip link set dev b up
ip address add 192.0.2.1/24 dev a; ip address add 192.0.2.129/25 dev b
measures 1000 iface= ip=192.0.2.9; measures 10000 iface= ip=192.0.2.200
call 1 monitor iface= ip=198.51.100.1
put b/carrier 0; measures 800 iface=bond
"#;

const CONTROLD: &str = r#"mount -t tmpfs mock /sys; mount -t tmpfs mock /run
export MEMBER=/sys/kernel/config/dlm/cluster/comms/1
mock mount :; mock modprobe :; mock crm_node 'echo a'; mock dlm_tool 'cat status'
mock stonith_admin 'case $1 in --reboot*) echo "$*" >fenced ;; *) cat history ;; esac'
mock crm_attribute 'cat fencing'
mock dlm_controld 'echo "$*" >arguments; echo 192.0.2.1 >$MEMBER/addr_list; read -r _ <>never &'
mkfifo never; touch status history; echo true >fencing
call 5 start
mkdir -p $MEMBER /sys/kernel/dlm
cycle; holds arguments '-s 0'
call 6 start CRM_meta_globally_unique=true
mock exits :; call 7 start daemon=exits
echo false >fencing; call 6 start; call 0 start allow_stonith_disabled=true args=; holds arguments ''
echo stateful_merge_wait=1 >status; call 1 monitor
mkdir /sys/kernel/dlm/data
echo 'new status wait fencing' >status
echo '<fence_event status="pending" extended-status="pending"/>' >history
call 0 monitor; test ! -e fenced
fences() { call 1 $1; holds fenced '--reboot=a --tag controld'; rm fenced; }
: >history; fences monitor
: >status; fences stop; fences monitor; fences start
"#;

fn ours(agent: &str) -> PathBuf {
    Path::new(OURS).join(agent)
}

fn pacemaker_2(agent: &str) -> PathBuf {
    match agent {
        "controld" | "remote" => format!("{UNPACKED}/pacemaker{INSTALLED}/{agent}").into(),
        _ => Path::new(INSTALLED).join(agent),
    }
}

fn pacemaker_3(agent: &str) -> PathBuf {
    format!("{UNPACKED}/debian-13{INSTALLED}/{agent}").into()
}

fn agents_in(directory: &Path) -> BTreeSet<String> {
    let names = directory.read_dir().unwrap().map(|entry| entry.unwrap().file_name());
    names.map(|name| name.into_string().unwrap()).filter(|name| !name.starts_with('.')).collect()
}

/// Runs a scenario in which the two agents take turns, and returns its output.
fn run(shell: &[&str], first: &Path, second: &Path, scenario: &str) -> String {
    let directory = tempfile::tempdir().unwrap();
    std::fs::write(directory.path().join("scenario"), [PRELUDE, scenario].concat()).unwrap();
    let output = Command::new(shell[0])
        .args(&shell[1..])
        .arg("scenario")
        .current_dir(directory.path())
        .env_clear()
        .envs([("PATH", "/usr/sbin:/usr/bin:/sbin:/bin"), ("OCF_ROOT", "/usr/lib/ocf")])
        .envs([("NEXT", first), ("OTHER", second)])
        .env("SYSTOLE", env!("CARGO_BIN_EXE_systole"))
        .output()
        .unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8(output.stdout).unwrap()
}

fn alone(agent: &Path, scenario: &str) -> String {
    run(&["sh"], agent, agent, scenario)
}

/// Runs each step of each scenario once with our agent and once with the original.
fn take_turns(original: fn(&str) -> PathBuf, prepare: &str) {
    let shell = ["unshare", "--mount", "--net", "--pid", "--fork", "--mount-proc", "sh"];
    let privileged = [
        ("HealthCPU", CPU_TIMES),
        ("HealthIOWait", CPU_TIMES),
        ("SysInfo", HARDWARE),
        ("ifspeed", IFSPEED),
        ("controld", CONTROLD),
    ];
    for (agent, scenario) in PORTABLE.into_iter().chain(privileged) {
        let scenario = format!("{prepare}\n{scenario}");
        run(&shell, &ours(agent), &original(agent), &scenario);
        run(&shell, &original(agent), &ours(agent), &scenario);
    }
}

/// The metadata without descriptions, as lines like `dampen reloadable=1`.
fn metadata(agent: &Path) -> BTreeSet<String> {
    let script = "OCF_RESOURCE_INSTANCE=r; unset HA_VARRUN; call 0 meta-data; cat output";
    let doc = Doc::parse(&alone(agent, script)).unwrap();
    let mut facts = BTreeSet::new();
    for list in ["parameters", "actions"] {
        for entry in doc.root().child(list).unwrap().children() {
            let name = [entry.attr("name").unwrap(), entry.attr("role").unwrap_or("")].concat();
            for (key, value) in entry.descendants().flat_map(|node| node.attrs()) {
                match (key, value) {
                    ("lang", _) | (_, "") | ("depth" | "required" | "start-delay", "0" | "0s") => {}
                    _ => facts.extend([format!("{name} {key}={value}")]),
                }
            }
        }
    }
    facts
}

#[test]
fn agents_pass_their_scenarios() {
    for (agent, scenario) in PORTABLE {
        alone(&ours(agent), scenario);
    }
}

#[test]
fn metadata_is_well_formed() {
    for agent in agents_in(&ours("")) {
        assert!(metadata(&ours(&agent)).contains("meta-data timeout=5s"), "{agent}");
    }
    let xml = alone(&ours("attribute"), r#"call 0 meta-data 'name=<"&'; cat output"#);
    let doc = Doc::parse(&xml).unwrap();
    assert!(doc.root().descendants().any(|node| node.attr("default") == Some("<\"&")));
}

#[test]
fn invalid_parameters_fail_the_start_but_not_probe_or_stop() {
    for (agent, names) in [
        ("ping", "attempts multiplier timeout failure_score"),
        ("HealthCPU", "red_limit yellow_limit"),
        ("HealthIOWait", "red_limit yellow_limit"),
        ("HealthSMART", "temp_warning temp_lower_limit temp_upper_limit"),
        ("SysInfo", "disk_unit min_disk_free"),
        ("ifspeed", "weight_base"),
    ] {
        let scenario = format!(
            r#"mock ping :; mock fping :; given host_list=a iface=a smartctl=false
            for name in {names}; do (
                given "$name=x[\$(touch expanded)]"
                call 7 monitor; call 6 start; grep -q "^ocf-exit-reason:$name must" output
                call 0 stop; test ! -e expanded
            ) done"#
        );
        alone(&ours(agent), &scenario);
    }
}

#[test]
fn lists_are_not_expanded() {
    let ping = "rm disconnected; call 0 start 'host_list=*'; holds sent '-n -q -W 6 -c 3 *'";
    alone(&ours("ping"), &[PING, ping].concat());
    let options =
        "call 0 start 'extra_options=$(id);*'; call 0 stop; grep -qxF '$(id);*' arguments";
    alone(&ours("ClusterMon"), &[CLUSTERMON, options].concat());
}

#[test]
fn stop_spares_a_process_that_reuses_the_pid() {
    let scenario = "given pidfile=pid; echo $$ >pid; call 7 monitor; call 0 stop; echo alive";
    assert_eq!(alone(&ours("ClusterMon"), scenario), "alive\n");
}

#[test]
fn the_worst_drive_determines_health() {
    let drives = "echo Enabled PASSED 58 >one; echo Enabled FAILED 58 >two
        call 0 monitor; has '#health-smart' red; grep -q '/dev/one is yellow' syslog";
    alone(&ours("HealthSMART"), &[SMART, drives].concat());
}

#[test]
#[ignore = "needs root and the agents of Pacemaker 2.1"]
fn resources_are_handed_to_and_from_pacemaker_2() {
    take_turns(pacemaker_2, "");
}

#[test]
#[ignore = "needs root and Debian 13"]
fn resources_are_handed_to_and_from_pacemaker_3() {
    // On RHEL, sh is bash. The other tests use Debian's dash.
    take_turns(pacemaker_3, "mount --bind /bin/bash /bin/sh");
}

#[test]
#[ignore = "needs the agents of Pacemaker 2.1, and Debian 13"]
fn metadata_matches_pacemaker() {
    let agents = agents_in(&pacemaker_3(""));
    assert_eq!(agents_in(&ours("")), agents);
    let mut differences = Vec::new();
    for agent in agents {
        let [own, old, new] = [ours, pacemaker_2, pacemaker_3].map(|path| metadata(&path(&agent)));
        let old_names = old.into_iter().filter(|fact| fact.contains(" name="));
        let new: BTreeSet<_> = new.into_iter().chain(old_names).collect();
        differences.extend(new.difference(&own).map(|fact| format!("- {agent} {fact}")));
        differences.extend(own.difference(&new).map(|fact| format!("+ {agent} {fact}")));
    }
    let expected = [
        // Pacemaker's agents do not use these defaults that they advertise.
        "- HealthCPU state default=/var/run/health-cpu-r.state",
        "+ HealthCPU state default=/var/run/HealthCPU-r.state",
        "- HealthIOWait state default=/var/run/health-iowait-r.state",
        "+ HealthIOWait state default=/var/run/HealthIoWait-r.state",
        "- ping pidfile default=/var/run/ping-r",
        "+ ping pidfile default=/var/run/ping-pingd",
        "- ping timeout default=2",
        // From later versions of Pacemaker.
        "+ controld allow_fencing_disabled name=allow_fencing_disabled",
        "+ controld allow_fencing_disabled type=string",
        "+ controld allow_fencing_disabled default=false",
        // The daemon's built-in metadata.
        "- remote server unique-group=address",
        "- remote port unique-group=address",
        "- remote port default=3121",
        "- remote reload name=reload",
        "- remote reload timeout=60s",
        "+ remote monitor interval=60s",
    ];
    assert_eq!(differences.iter().map(String::as_str).collect::<BTreeSet<_>>(), expected.into());
}
