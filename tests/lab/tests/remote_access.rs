//! Tools on a host that is not a node (`remote-tls-port`).

use std::path::Path;
use std::process::Command;
use std::time::Duration;

use tests_lab::{CLIENT, Cluster, PASSWORD};

/// Creates a CA with certificates for the first node and for an administrator, and an untrusted certificate,
/// following Pacemaker's documentation.
const CERTIFICATES: &str = r#"set -e
cd "$1"
authority() {
    openssl req -x509 -newkey rsa:2048 -nodes -keyout $1.key -out $1.pem -days 9 -subj /CN=$1 \
        -addext basicConstraints=critical,CA:TRUE
}
certificate() {
    openssl req -newkey rsa:2048 -nodes -keyout $1.key -out $1.csr -subj /CN=$1
    printf '%s\n' "subjectAltName=$3" >$1.ext
    openssl x509 -req -in $1.csr -CA $2.pem -CAkey $2.key -CAcreateserial -days 9 -out $1.pem \
        -extfile $1.ext
}
authority ca
authority stranger-ca
certificate node ca DNS:node1,IP:10.77.0.1
certificate admin ca DNS:admin
certificate stranger stranger-ca DNS:admin
"#;

fn certificates() -> tempfile::TempDir {
    let directory = tempfile::tempdir().unwrap();
    let mut command = Command::new("sh");
    let output = command.args(["-c", CERTIFICATES, "make"]).arg(directory.path()).output().unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    directory
}

/// The output of a command on the client's host, and whether it succeeds.
fn from_afar(
    cluster: &Cluster,
    directory: &Path,
    environment: &str,
    command: &str,
) -> (bool, String) {
    let directory = directory.display();
    let script = format!(
        "export CIB_server=10.77.0.1 CIB_port=1234 CIB_user=ann CIB_passwd='{PASSWORD}'
         export CIB_ca_file={directory}/ca.pem CIB_cert_file={directory}/admin.pem
         export CIB_key_file={directory}/admin.key {environment}
         {command} </dev/null"
    );
    let output = cluster.exec(CLIENT, &["sh", "-c", &script], Duration::from_secs(60)).unwrap();
    (output.success(), format!("{}{}", output.stdout, output.stderr))
}

#[test]
#[ignore = "needs root and packages"]
fn only_group_members_reach_the_cib_from_another_host() {
    let made = certificates();
    let file = |name: &str| made.path().join(name);
    let lab = Cluster::lab("afar", 1)
        .env("PCMK_ca_file", file("ca.pem"))
        .env("PCMK_cert_file", file("node.pem"))
        .env("PCMK_key_file", file("node.key"));
    let cluster = Cluster::start_lab(lab.build().unwrap());
    cluster.add_users("node1").unwrap();
    cluster.must("node1", "resource create plain ocf:systole:dummy");
    let run =
        |environment: &str, command: &str| from_afar(&cluster, made.path(), environment, command);
    let refused = |environment: &str, command: &str, why: &str| {
        let (success, said) = run(environment, command);
        assert!(!success && said.contains(why), "{environment} {command}: {said}");
        assert!(!said.contains("plain"), "{said}");
    };

    refused("", "cibadmin --query", "cannot connect to the cluster at 10.77.0.1 port 1234");
    let set_port = |port: u32| {
        let xml = format!("<cib remote-tls-port=\"{port}\"/>");
        cluster.sh("node1", &format!("cibadmin --modify --xml-text '{xml}'")).unwrap();
    };
    set_port(1234);
    cluster.wait("the port is open", || run("", "cibadmin --query").0);
    let (_, cib) = run("", "cibadmin --query");
    assert!(cib.contains("id=\"plain\""), "{cib}");
    let (success, status) = run("", "crm_mon -1 -r");
    assert!(success && status.contains("plain"), "{status}");
    let (success, said) = run("", "crm_attribute --name cluster-name --update far");
    assert!(success, "{said}");
    let name = cluster.sh("node1", "crm_attribute --query --name cluster-name").unwrap();
    assert!(name.contains("far"), "{name}");

    refused("CIB_passwd=wrong", "cibadmin --query", "login refused");
    refused("CIB_user=eve", "cibadmin --query", "login refused");
    refused("CIB_user=root", "cibadmin --query", "login refused");
    let stranger = format!(
        "CIB_cert_file={} CIB_key_file={}",
        file("stranger.pem").display(),
        file("stranger.key").display()
    );
    refused(&stranger, "cibadmin --query", "cannot connect");
    let other = format!("CIB_ca_file={}", file("stranger-ca.pem").display());
    refused(&other, "cibadmin --query", "cannot connect");
    refused("CIB_encrypted=false", "cibadmin --query", "always encrypted");
    refused("CIB_cert_file=", "cibadmin --query", "CIB_cert_file is not set");
    // Other hosts can only access the CIB.
    refused("", "stonith_admin --confirm node1", "only on a cluster node");

    // The access rules apply.
    cluster.must("node1", "property set enable-acl=true");
    refused("", "cibadmin --query", "Permission denied");
    set_port(0);
    cluster.wait("the port is closed", || {
        run("", "cibadmin --query").1.contains("cannot connect to the cluster")
    });
}
