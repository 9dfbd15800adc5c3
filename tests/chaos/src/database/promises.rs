//! What the cluster has acknowledged beside rows: CIB changes, a secret and its key.

use anyhow::ensure;
use tests_lab::Database;

const KEY_DIGEST: &str = "sha256sum /etc/corosync/authkey";

pub(super) struct Promises {
    /// The number of CIB changes so far, which is also in the value of the secret.
    pub(super) count: u64,
    key: String,
}

impl Promises {
    pub(super) fn new(db: &Database) -> anyhow::Result<Promises> {
        db.run(
            "node1",
            "systole resource create holder ocf:systole:dummy meta target-role=Stopped",
        )?;
        Ok(Promises { count: 0, key: db.run("node1", KEY_DIGEST)? })
    }

    /// Changes the secret and the CIB.
    pub(super) fn make(&mut self, db: &Database, node: &str) -> anyhow::Result<()> {
        self.count += 1;
        let number = self.count;

        db.run(node, &format!("echo secret-{number} | systole secret set holder passwd"))?;
        let element = format!(r#"<cluster_property_set id="change-{number}"/>"#);
        db.run(node, &format!("cibadmin --create --scope crm_config --xml-text '{element}'"))
            .map(drop)
    }

    pub(super) fn change_key(&mut self, db: &Database, node: &str) -> anyhow::Result<()> {
        let key = db.run(node, &format!("systole cluster rekey >&2; {KEY_DIGEST}"))?;
        ensure!(key != self.key, "{node} still has the old key");
        self.key = key;
        Ok(())
    }

    pub(super) fn check(&self, db: &Database, node: &str) -> anyhow::Result<()> {
        let cib = db.run(node, "cibadmin --query --scope crm_config")?;
        for number in 1..=self.count {
            ensure!(
                cib.contains(&format!("\"change-{number}\"")),
                "{node} has lost change {number}"
            );
        }

        let secret = db.run(node, "systole secret get holder passwd")?;
        ensure!(
            secret.trim() == format!("secret-{}", self.count),
            "{node} has the earlier {secret}"
        );
        ensure!(db.run(node, KEY_DIGEST)? == self.key, "{node} has an earlier key");
        Ok(())
    }
}
