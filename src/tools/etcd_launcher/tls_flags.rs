//! Translates the flags of TLS. As in etcd, the schemes of the URLs turn it on.

use std::path::{Path, PathBuf};

use quorate_net::tls::system_bundle;

use super::flag_set::FlagSet;
use super::settings::Settings;
use super::translation::absolute;
use super::{auto_tls, refused};
use crate::Error;

/// The certificate, the key and the CA of one side.
pub(super) struct Side {
    pub(super) files: [PathBuf; 3],
    /// Whether the node must generate these files.
    pub(super) is_automatic: bool,
}

/// `prefix` is empty for clients, and `peer-` for peers. Generated files go below `data_dir`.
pub(super) fn side(flag_set: &FlagSet, prefix: &str, data_dir: &Path) -> Result<Side, Error> {
    let file = |name: &str| flag_set.text(&format!("{prefix}{name}")).map(absolute).transpose();
    let ca = file("trusted-ca-file")?;
    let proves = flag_set.is_on(&format!("{prefix}client-cert-auth"));
    match (file("cert-file")?, file("key-file")?) {
        (Some(certificate), Some(key)) => {
            let ca = match ca {
                Some(ca) => ca,
                None if proves => {
                    return Err(refused(format!(
                        "--{prefix}trusted-ca-file is needed with --{prefix}client-cert-auth: the \
                         system's CAs prove nothing, because anybody can get a certificate from them"
                    )));
                }
                None if prefix.is_empty() => certificate.clone(),
                None => system_cas()?,
            };
            Ok(Side { files: [certificate, key, ca], is_automatic: false })
        }
        (None, None) if flag_set.is_on(&format!("{prefix}auto-tls")) && !proves && ca.is_none() => {
            let name = if prefix.is_empty() { "client" } else { "peer" };
            Ok(Side { files: auto_tls::paths(data_dir, name), is_automatic: true })
        }
        _ => Err(refused(format!(
            "an https URL needs --{prefix}cert-file and --{prefix}key-file. --{prefix}auto-tls can \
             replace them only if no certificates are checked"
        ))),
    }
}

/// The file with the CAs that etcd trusts by default (`go:src/crypto/x509/root_unix.go`).
fn system_cas() -> Result<PathBuf, Error> {
    let file = system_bundle().ok_or_else(|| {
        refused("--peer-trusted-ca-file is needed, because this machine has no file of trusted CAs")
    })?;
    absolute(&file.to_string_lossy())
}

/// The warning for peers that have certificates, but no CA of their own.
pub(super) fn warning(flag_set: &FlagSet, peers: Option<&Side>) -> Option<String> {
    let has_ca = flag_set.text("peer-trusted-ca-file").is_some();
    let [_, _, ca] = &peers.filter(|side| !side.is_automatic && !has_ca)?.files;
    Some(format!(
        "without --peer-trusted-ca-file, whoever has a certificate from any CA in {} may pass as a \
         member: set that flag to the members' own CA",
        ca.display()
    ))
}

/// The flags that decide who is let in. The first flag in each list names the CA.
const CLIENT_CHECKS: [&str; 4] =
    ["trusted-ca-file", "client-cert-auth", "client-crl-file", "client-cert-allowed-hostname"];
const PEER_CHECKS: [&str; 5] = [
    "peer-trusted-ca-file",
    "peer-client-cert-auth",
    "peer-crl-file",
    "peer-cert-allowed-cn",
    "peer-cert-allowed-hostname",
];

/// Refuses a security flag that would protect nothing. etcd only warns of such a flag.
fn refuse_idle(flag_set: &FlagSet, checks: &[&str], side: Option<&Side>) -> Result<(), Error> {
    let is_set = |name: &&&str| {
        if name.ends_with("-auth") { flag_set.is_on(name) } else { flag_set.text(name).is_some() }
    };
    // systemd units often name all files, and let the URL's scheme decide whether they are used.
    let demand = checks[1..].iter().find(is_set);
    match (demand, side) {
        (Some(flag), None) => Err(refused(format!(
            "--{flag} is refused: no URL that it applies to begins with https://, so it would let everybody in"
        ))),
        (Some(flag), Some(_)) if flag_set.text(checks[0]).is_none() => {
            Err(refused(format!("--{flag} needs --{}, or no certificate is checked", checks[0])))
        }
        _ => Ok(()),
    }
}

pub(super) fn translate(
    flag_set: &FlagSet,
    [clients, peers]: [Option<&Side>; 2],
    settings: &mut Settings,
) -> Result<(), Error> {
    refuse_idle(flag_set, &CLIENT_CHECKS, clients)?;
    refuse_idle(flag_set, &PEER_CHECKS, peers)?;
    let connections = match (clients, peers) {
        (None, None) => return Ok(()),
        (Some(_), Some(_)) => "all",
        (Some(_), None) => "clients",
        (None, Some(_)) => "peers",
    };
    settings.set("tls.mode", "require");
    settings.set("tls.connections", connections);
    if let Some(side) = clients {
        settings.paths(["tls.client_cert", "tls.client_key", "tls.ca"], &side.files);
        // With a CA, etcd requires a client certificate. The name in that certificate counts as a
        // user only with `--client-cert-auth`.
        settings.set("tls.client_certificates", flag_set.text("trusted-ca-file").is_some());
        settings.set("tls.certificate_logins", flag_set.is_on("client-cert-auth"));
    }
    if let Some(side) = peers {
        settings.paths(["tls.peer_cert", "tls.peer_key", "tls.peer_ca"], &side.files);
        settings.set("tls.peer_identity", "host");
        if side.is_automatic || flag_set.is_on("peer-skip-client-san-verification") {
            settings.set("etcd.check_peer_source", false);
        }
    }
    for (key, flag) in [("tls.client_crl", "client-crl-file"), ("tls.peer_crl", "peer-crl-file")] {
        if let Some(file) = flag_set.text(flag) {
            settings.paths([key], &[absolute(file)?]);
        }
    }
    settings.list("tls.client_hosts", flag_set.list("client-cert-allowed-hostname"));
    settings.list("tls.peer_hosts", flag_set.list("peer-cert-allowed-hostname"));
    settings.list("tls.peer_names", flag_set.list("peer-cert-allowed-cn"));
    protocol(flag_set, settings)
}

fn protocol(flag_set: &FlagSet, settings: &mut Settings) -> Result<(), Error> {
    let least = flag_set.text("tls-min-version").unwrap_or("TLS1.2");
    match (least, flag_set.text("tls-max-version").unwrap_or("TLS1.3")) {
        ("TLS1.2", "TLS1.3") => {}
        ("TLS1.2", "TLS1.2") => settings.set("tls.versions", "1.2"),
        ("TLS1.3", "TLS1.3") => settings.set("tls.versions", "1.3"),
        _ => {
            return Err(refused(
                "--tls-min-version and --tls-max-version take TLS1.2 or TLS1.3, and the minimum \
                 must not be above the maximum",
            ));
        }
    }
    let suites = flag_set.list("cipher-suites");
    if suites.iter().any(|suite| !suite.starts_with("TLS_")) {
        return Err(refused(
            "--cipher-suites takes names such as TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256",
        ));
    }
    settings.list("tls.cipher_suites", suites);
    Ok(())
}
