//! Translates the flags that say where HTTP is served, and to whom (`etcd:server/embed/serve.go`).

use std::path::PathBuf;

use quorate_net::tls::{Files, Keyring, Pair, Role, Rules};

use super::addresses::{Url, urls};
use super::flag_set::FlagSet;
use super::refused;
use super::settings::Settings;
use crate::Error;

fn has_gateway(flag_set: &FlagSet) -> bool {
    flag_set.text("enable-grpc-gateway").is_none() || flag_set.is_on("enable-grpc-gateway")
}

/// Returns the URLs for HTTP alone. A node has TLS only if its main address has, so an https URL
/// joins `clients` if those are all plain. It then serves nobody who could not use JSON there.
pub(super) fn urls_beside(flag_set: &FlagSet, clients: &mut Vec<Url>) -> Result<Vec<Url>, Error> {
    let mut http = urls(flag_set, "listen-client-http-urls")?;
    http.retain(|url| url.is_any_port() || !clients.contains(url));
    if clients.iter().all(|url| !url.has_tls) && http.iter().any(|url| url.has_tls) {
        if !has_gateway(flag_set) {
            return Err(refused(
                "--enable-grpc-gateway=false is refused if only --listen-client-http-urls has an \
                 https URL, which would serve the keys: add an https URL to --listen-client-urls",
            ));
        }
        clients.extend(http.extract_if(.., |url| url.has_tls));
    }
    Ok(http)
}

pub(super) fn translate(
    flag_set: &FlagSet,
    [clients, http]: [&[Url]; 2],
    settings: &mut Settings,
    notes: &mut Vec<String>,
) {
    translate_origins_and_hosts(flag_set, settings, notes);
    settings.list("listen.http", http.iter().map(Url::text).collect());
    let avoids_tls = clients.iter().any(|url| url.has_tls) && http.iter().any(|url| !url.has_tls);
    if !has_gateway(flag_set) {
        settings.set("etcd.json", false);
        settings.set("http.enabled", false);
    } else if avoids_tls && !is_gateway_let_in(flag_set) {
        settings.set("etcd.json", false);
        notes.push(
            "as in etcd, JSON is not served: the gateway's certificate would not pass as a client's".to_owned(),
        );
    }
}

fn translate_origins_and_hosts(
    flag_set: &FlagSet,
    settings: &mut Settings,
    notes: &mut Vec<String>,
) {
    let allows_any = flag_set.list("host-whitelist").contains(&"*");
    let hosts = if allows_any { "http.allowed_hosts" } else { "http.only_hosts" };
    for (key, flag) in [("http.allowed_origins", "cors"), (hosts, "host-whitelist")] {
        let (any, named): (Vec<&str>, _) =
            flag_set.list(flag).into_iter().partition(|it| *it == "*");
        if !any.is_empty() {
            notes.push(format!("--{flag} has *, which is ignored: list each name"));
        }
        settings.list(key, named);
    }
}

/// etcd's gateway is a client of its own gRPC listener. If its certificate is refused there, a plain
/// URL gives nobody the keys.
fn is_gateway_let_in(flag_set: &FlagSet) -> bool {
    let file = |name: &str| flag_set.text(name).map(PathBuf::from);
    let Some(ca) = file("trusted-ca-file") else { return true };
    let [certificate, key] = ["cert-file", "key-file"]
        .map(|name| file(&format!("client-{name}")).or_else(|| file(name)).unwrap_or_default());
    let rules = Rules {
        revoked: file("client-crl-file"),
        hosts: flag_set
            .list("client-cert-allowed-hostname")
            .into_iter()
            .map(str::to_owned)
            .collect(),
        ..Rules::default()
    };
    let files = Files { ca, own: Some(Pair { certificate, key }) };
    Keyring::with_rules(files, Role::Client, rules).is_ok_and(|it| it.accepts_own())
}
