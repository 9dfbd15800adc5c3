//! The consoles of the other nodes, which a page offers when this one fails.
//!
//! Each server publishes its addresses as a private node attribute. The name has the prefix of [`crate::expiries`],
//! so that the daemon removes it when the server ends.

use std::net::{IpAddr, SocketAddr};
use std::sync::{Arc, Mutex, PoisonError};

use admin_ops::Cluster;
use axum::http::Uri;
use crm_api::{Request, Response};
use crm_attributes::Update;
use crm_service::expiry::OF_WEB_SERVER;
use serde::Serialize;

/// The end of the attribute's name.
pub(crate) const ID: &str = "console";
/// A node's name, and its address.
const URLS_PER_NODE_MAX: usize = 2;

#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub(crate) struct Console {
    pub(crate) label: String,
    pub(crate) url: String,
}

/// The last known ones. They are needed most when the daemon cannot be asked.
#[derive(Clone, Default)]
pub(crate) struct Consoles(Arc<Mutex<Vec<Console>>>);

/// Where this server listens, if a browser on another host can use that.
#[derive(Clone, Copy)]
pub(crate) struct Own(SocketAddr);

impl Own {
    /// Without TLS, browsers come through a proxy, whose address is not known here.
    pub(crate) fn of(address: SocketAddr, has_tls: bool) -> Option<Own> {
        (has_tls && !address.ip().is_loopback()).then_some(Own(address))
    }

    /// A browser may be unable to resolve the node's name, so its address in the cluster follows.
    fn urls(self, cluster: &mut Cluster, node: &str) -> anyhow::Result<String> {
        let Own(address) = self;
        if !address.ip().is_unspecified() {
            return Ok(format!("https://{address}"));
        }

        let mut urls = format!("https://{node}:{}", address.port());
        let members = cluster.membership()?.members;
        let own = members.iter().find(|(_, name, ..)| name == node);
        if let Some(ip) = own.and_then(|(.., ip)| ip.parse::<IpAddr>().ok()) {
            urls += &format!(" https://{}", SocketAddr::new(ip, address.port()));
        }
        Ok(urls)
    }
}

impl Consoles {
    pub(crate) fn others(&self) -> Vec<Console> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// Publishes this server's addresses if they are missing, and reads those of the others.
    pub(crate) fn exchange(&self, cluster: &mut Cluster, own: Option<Own>) -> anyhow::Result<()> {
        let info = cluster.info()?;
        let name = format!("{OF_WEB_SERVER}{ID}");
        let query = Request::QueryAttributes { name: Some(name.clone()), node: None };
        let Response::Attributes(all) = cluster.ask(query)? else {
            anyhow::bail!("unexpected response from the daemon");
        };

        if let Some(own) = own
            && !all.iter().any(|(_, node, urls)| *node == info.name && !urls.is_empty())
        {
            let urls = own.urls(cluster, &info.name)?;
            let update = Update { private: true, ..Update::set(&info.name, &name, &urls) };
            cluster.ask(Request::UpdateAttributes(vec![update]))?;
        }

        // A node that is cut off has lost the attributes of the very nodes that its users should turn to.
        if info.quorate {
            let others = all.iter().filter(|(_, node, _)| *node != info.name);
            let found = others.flat_map(|(_, node, urls)| parse(node, urls)).collect();
            *self.0.lock().unwrap_or_else(PoisonError::into_inner) = found;
        }
        Ok(())
    }
}

fn parse(node: &str, urls: &str) -> Vec<Console> {
    let mut found = Vec::new();
    for url in urls.split(' ').take(URLS_PER_NODE_MAX) {
        let Ok(parsed) = url.parse::<Uri>() else { continue };
        let (Some("https"), Some(host)) = (parsed.scheme_str(), parsed.host()) else { continue };
        let label = if host == node { node.to_owned() } else { format!("{node} at {host}") };
        found.push(Console { label, url: url.to_owned() });
    }
    found
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_https_addresses_become_links_and_each_names_its_host() {
        let labels =
            |urls| Vec::from_iter(parse("b", urls).into_iter().map(|console| console.label));
        assert_eq!(labels("https://b:7630 https://192.0.2.2:7630"), ["b", "b at 192.0.2.2"]);
        assert_eq!(labels("javascript:void(0) http://b"), [""; 0]);
    }
}
