//! Unprivileged users on a host.

use crate::Lab;

/// The password of all these users.
pub const PASSWORD: &str = "correct horse";

const USERS: &str = r#"set -e
for file in passwd group shadow; do
    cp /etc/$file /run/$file
done
printf '%s\n' ann:x:5001:5001::/:/bin/sh eve:x:5002:5002::/:/bin/sh >>/run/passwd
printf '%s\n' ann:x:5001: eve:x:5002: staff-of-lab:x:5003:eve >>/run/group
hash=$(openssl passwd -6 "$1")
printf '%s\n' "ann:$hash:20000:0:99999:7:::" "eve:$hash:20000:0:99999:7:::" >>/run/shadow
if grep -q ^haclient: /run/group; then
    sed -i 's/^haclient:\([^:]*:[^:]*\):.*/haclient:\1:ann/' /run/group
else
    echo haclient:x:5000:ann >>/run/group
fi
for file in passwd group shadow; do
    mount --bind /run/$file /etc/$file
done
mkdir -m 755 /run/tools
cp "$(readlink -f "${LAB_PROGRAM:-$(command -v systole)}")" /run/tools/systole
for name in $(systole --tool-names); do
    ln -sf systole /run/tools/$name
done
"#;

impl Lab {
    /// Adds users to a host until it is powered off: `ann` is in the cluster's group; `eve` is only in the
    /// group `staff-of-lab`. `/run/tools` has tools that they may run.
    pub fn add_users(&self, host: &str) -> anyhow::Result<()> {
        let script = format!("set -- '{PASSWORD}'\n{USERS}");
        self.sh(host, &script).map(drop)
    }
}
