//! A cluster with the web server.

use crate::{Cluster, LabBuilder, systole};

impl Cluster {
    /// Starts three nodes, and `systole-web` with these options on the first one, as the cluster's own user.
    /// Its files are in `/run/web`. The users of [`crate::Lab::add_users`] can log in.
    pub fn with_web(name: &str, options: &str) -> Cluster {
        Cluster::with_web_on(Cluster::lab(name, 3), options)
    }

    /// Like [`Cluster::with_web`], on these hosts.
    pub fn with_web_on(lab: LabBuilder, options: &str) -> Cluster {
        let program = systole().with_file_name("systole-web");
        assert!(program.is_file(), "{} has to be built first", program.display());
        let lab = lab.tool("systole-web", program);
        let cluster = Cluster::start_lab(lab.build().expect("a lab (root, openipmi)"));
        cluster.install_web("node1");
        cluster.serve_web(options);
        cluster
    }

    /// Prepares a node of such a cluster for [`Cluster::serve_web_on`].
    pub fn install_web(&self, node: &str) {
        self.add_users(node).expect("openssl");
        let prepare = "cp \"$(readlink -f \"$(command -v systole-web)\")\" /run/tools/ && \
                       mkdir -m 700 /run/web && chown hacluster:haclient /run/web";
        self.sh(node, prepare).expect("the user hacluster");
    }

    /// Starts or restarts `systole-web` on the first node.
    pub fn serve_web(&self, options: &str) {
        self.serve_web_on("node1", options);
    }

    pub fn serve_web_on(&self, node: &str, options: &str) {
        let serve = format!(
            "exec setpriv --reuid hacluster --regid haclient --clear-groups \
             /run/tools/systole-web --state-dir /run/web {options} >/run/web.log 2>&1"
        );
        self.spawn(node, &["sh", "-c", &serve]).expect("the host is on");
    }
}
