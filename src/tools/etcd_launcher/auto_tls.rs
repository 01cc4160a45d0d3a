//! The certificates of `--auto-tls` and `--peer-auto-tls`. As in etcd, they encrypt the traffic but
//! prove no identity.

use std::fs::DirBuilder;
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};

use jiff::{ToSpan, ZonedDateTime};
use rcgen::{BasicConstraints, CertificateParams, IsCa, Issuer, KeyPair, date_time_ymd};

use super::addresses::Url;
use super::refused;
use crate::{Error, files};

/// PKCS #8 for the Ed25519 key whose seed is all zeros (RFC 8410 §7). Peers without certificates
/// share no secret, so their CA uses this publicly known key. Their own keys are random.
const OPEN_KEY: [u8; 16] = [0x30, 0x2e, 2, 1, 0, 0x30, 5, 6, 3, 0x2b, 0x65, 0x70, 4, 0x22, 4, 0x20];

/// The certificate, the key and the CA of `side`, which is `client` or `peer`.
pub(super) fn paths(data_dir: &Path, side: &str) -> [PathBuf; 3] {
    ["cert.pem", "key.pem", "ca.pem"].map(|name| data_dir.join("fixtures").join(side).join(name))
}

/// Stands in for the data directory until a takeover has switched. etcd keeps its own generated
/// certificates at the usual paths, and needs them if the takeover is refused.
pub(super) fn in_takeover(data_dir: &Path) -> PathBuf {
    data_dir.join("fixtures/takeover")
}

pub(super) fn write(data_dir: &Path, side: &str, urls: &[Url], years: u64) -> Result<(), Error> {
    let texts = make(side, urls, years)
        .map_err(|it| refused(format!("cannot make a certificate: {it}")))?;
    for (path, text) in paths(data_dir, side).iter().zip(texts) {
        let dir = path.parent().unwrap_or(data_dir);
        let made = DirBuilder::new().recursive(true).mode(0o700).create(dir);
        let written = made.and_then(|()| files::replace(path, text.as_bytes()));
        written.map_err(|error| Error::file(&path.to_string_lossy(), &error))?;
    }
    Ok(())
}

fn make(side: &str, urls: &[Url], years: u64) -> Result<[String; 3], rcgen::Error> {
    let mut own = CertificateParams::new(urls.iter().flat_map(Url::hosts).collect::<Vec<_>>())?;
    let end =
        ZonedDateTime::now().saturating_add(i64::try_from(years.min(1_000)).unwrap_or(1).years());
    own.not_after =
        date_time_ymd(end.year().into(), end.month().cast_unsigned(), end.day().cast_unsigned());
    let key = KeyPair::generate()?;
    if side == "client" {
        let certificate = own.self_signed(&key)?.pem();
        return Ok([certificate.clone(), key.serialize_pem(), certificate]);
    }
    let open_key = KeyPair::try_from([&OPEN_KEY[..], &[0; 32]].concat())?;
    let mut open = CertificateParams::default();
    open.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
    open.distinguished_name.push(rcgen::DnType::CommonName, "anybody");
    let ca = open.self_signed(&open_key)?.pem();
    Ok([own.signed_by(&key, &Issuer::new(open, open_key))?.pem(), key.serialize_pem(), ca])
}
