//! `certs`: creates a private CA for the cluster, and certificates or signing requests for nodes and clients.

use std::fs::{File, Permissions};
use std::io::Write;
use std::os::unix::fs::{MetadataExt, PermissionsExt};
use std::path::{Path, PathBuf};
use std::time::{SystemTime, UNIX_EPOCH};

use quorate_net::tls::certificate::member_name;
use quorate_net::tls::pem::{self, Content};
use quorate_protocol::types::NodeId;
use rcgen::{
    BasicConstraints, CertificateParams, DnType, ExtendedKeyUsagePurpose, IsCa, KeyPair,
    KeyUsagePurpose, PKCS_ECDSA_P256_SHA256, SanType, date_time_ymd,
};

use self::authority::{Ca, Key};
use self::hosts::HostOptions;
use crate::cli::args::{CertsCommand, Common, Signing, Validity};
use crate::cli::shared::config_file::load;
use crate::cli::shared::file_modes::keep_owner;
use crate::cli::shared::output::{Failed, exit, print_line};
use crate::config::{Config, Node};

mod authority;
mod hosts;

const DAY: u64 = 86_400;
/// The default validity of the CA, and of the certificates it signs.
const CA_DAYS: u32 = 3_650;
const DAYS: u32 = 397;

const AFTER_REQUEST: &str = "Have each request signed with its names and key usages. Save each certificate beside \
    its request, followed by its intermediates, then run: quorate config check";

/// Runs `quorate certs`.
///
/// # Errors
/// If a file already exists or cannot be written.
pub fn certs(common: &Common, command: &CertsCommand) -> Result<(), Failed> {
    let config = load(common)?;
    let mut created = CreatedFiles::default();
    let done = match command {
        CertsCommand::Init { validity } => init(&config, *validity, &mut created),
        CertsCommand::Node { ids, host, drop_host, signing, validity } => {
            let nodes = ids.iter().map(|id| config.node(NodeId(*id)));
            let nodes = nodes.collect::<Result<Vec<_>, _>>();
            let nodes = nodes.map_err(|text| Failed::new(exit::USAGE, "no_such_node", text))?;
            let hosts = HostOptions::new(host, drop_host, &nodes)?;
            let ca = signer(&config, signing)?;
            nodes.into_iter().try_for_each(|one| {
                node(&config, ca.as_ref(), one, &hosts, *validity, &mut created)
            })
        }
        CertsCommand::Client { name, signing, validity } => {
            client(&config, name, signing, *validity, &mut created)
        }
    };
    // Files that were written before a failure are listed, too.
    let printed = created.print(common);
    done.and(printed)
}

/// Creates the CA of a new cluster.
pub(super) fn create_ca(config: &Config) -> Result<(), Failed> {
    init(config, Validity { days: None, renew: false }, &mut CreatedFiles::default())
}

/// Signs a new node's certificates with the cluster's CA.
pub(super) fn certify(config: &Config, new: &Node) -> Result<(), Failed> {
    let ca = signer(config, &Signing { signer: None, signer_key: None, request: false })?;
    let hosts = HostOptions::new(&[], &[], &[])?;
    let validity = Validity { days: None, renew: false };
    node(config, ca.as_ref(), new, &hosts, validity, &mut CreatedFiles::default())
}

/// The files that were written, and what to do next.
#[derive(Default)]
struct CreatedFiles {
    files: Vec<String>,
    /// A line for each key, or hosts of a certificate, that a renewal has kept.
    kept: Vec<String>,
    next: Option<String>,
}

impl CreatedFiles {
    fn print(&self, common: &Common) -> Result<(), Failed> {
        if common.json() && !self.files.is_empty() {
            return print_line(serde_json::json!({"files": self.files}));
        }
        self.files.iter().chain(&self.kept).chain(&self.next).try_for_each(print_line)
    }
}

/// The path of the CA certificate. All nodes share one CA, so the first node's path is used.
fn ca_file(config: &Config) -> PathBuf {
    let first = config.nodes.first().map_or(NodeId(1), |node| node.id);
    config.file(&config.tls.ca, first)
}

fn init(config: &Config, validity: Validity, created: &mut CreatedFiles) -> Result<(), Failed> {
    let file = ca_file(config);
    let pair = key_pair()?;
    let signed = ca_params(config, validity.days.unwrap_or(CA_DAYS))
        .self_signed(&pair)
        .map_err(|error| failed(&error))?;
    let mut text = signed.pem();
    if validity.renew {
        // Keep the old CA, so that its certificates stay trusted until they are renewed.
        text.push_str(&read(&file, Content::Certificates)?);
        created.kept.extend(keep_earlier(&file.with_extension("key"))?);
    }
    write(
        &[(file.with_extension("key"), pair.serialize_pem(), 0o600), (file.clone(), text, 0o644)],
        validity.renew,
        created,
    )?;
    let ids: Vec<String> = config.nodes.iter().map(|node| node.id.to_string()).collect();
    let renew = if validity.renew { " --renew" } else { "" };
    created.next = Some(format!(
        "Next: quorate certs node {}{renew}. Anyone with {} can join the cluster: keep it off the nodes' machines",
        ids.join(" "),
        file.with_extension("key").display()
    ));
    Ok(())
}

/// Gives a CA's key a second name before it is replaced, because nobody can make it again. Returns
/// the line that says so.
fn keep_earlier(key: &Path) -> Result<Option<String>, Failed> {
    if !key.exists() {
        return Ok(None);
    }
    let mut names = (1_u32..).map(|number| key.with_extension(format!("earlier-{number}.key")));
    let kept = names.find(|name| name.symlink_metadata().is_err()).expect("the names never end");
    std::fs::hard_link(key, &kept)
        .map_err(|error| Failed::file(&kept.to_string_lossy(), &error))?;
    Ok(Some(format!("The old CA's key is kept as {}", kept.display())))
}

fn ca_params(config: &Config, days: u32) -> CertificateParams {
    let mut params = params_valid_for(&format!("Quorate CA of {}", config.cluster.name), days);
    params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
    params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
    params
}

/// The CA that signs; `None` if signing requests are wanted.
fn signer(config: &Config, signing: &Signing) -> Result<Option<Ca>, Failed> {
    (!signing.request).then(|| Ca::open(&ca_file(config), signing)).transpose()
}

/// A file's path, text and mode.
type NewFile = (PathBuf, String, u32);

/// Makes a key and its certificate. Without a `ca`, makes a signing request instead of the
/// certificate, in the same directory.
fn issue(
    ca: Option<&Ca>,
    mut params: CertificateParams,
    certificate: &Path,
    key_file: &Path,
) -> Result<Vec<NewFile>, Failed> {
    params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
    params.extended_key_usages =
        vec![ExtendedKeyUsagePurpose::ServerAuth, ExtendedKeyUsagePurpose::ClientAuth];
    // Keep an existing key: the current certificate needs it until the request is signed.
    let is_kept = ca.is_none() && key_file.exists();
    let text = if is_kept { read(key_file, Content::Key)? } else { key_pair()?.serialize_pem() };
    let key = Key::parse(&text, key_file)?;
    let public = match ca {
        Some(ca) => (certificate.to_owned(), ca.sign(params, &key)?, 0o644),
        None => {
            let request = params.serialize_request(&key).and_then(|request| request.pem());
            (certificate.with_extension("csr"), request.map_err(|error| failed(&error))?, 0o644)
        }
    };
    Ok((!is_kept).then(|| (key_file.to_owned(), text, 0o600)).into_iter().chain([public]).collect())
}

fn node(
    config: &Config,
    ca: Option<&Ca>,
    node: &Node,
    hosts: &HostOptions,
    validity: Validity,
    created: &mut CreatedFiles,
) -> Result<(), Failed> {
    let id = node.id;
    let tls = &config.tls;
    let cluster = &config.cluster.name;
    let days = validity.days.unwrap_or(DAYS);
    let name = format!("node {id} of {cluster}");
    let file = |written: &str| config.file(written, id);
    let mut kept_lines = Vec::new();
    let mut params = |certificate: &str, wanted: Vec<String>| {
        let kept = hosts.kept(&file(certificate), &wanted);
        if !kept.is_empty() {
            let (file, kept) = (file(certificate), kept.join(", "));
            kept_lines
                .push(format!("Kept from {}: {kept}. --drop-host removes a name", file.display()));
        }
        params_for_hosts(&name, days, &[wanted, kept].concat())
    };
    let for_clients = params(&tls.client_cert, hosts.for_clients(node))?;
    let mut for_peers = params(&tls.peer_cert, Vec::new())?;
    let uri = member_name(cluster, id.0).try_into().map_err(|error| failed(&error))?;
    for_peers.subject_alt_names.push(SanType::URI(uri));
    let mut files = issue(ca, for_clients, &file(&tls.client_cert), &file(&tls.client_key))?;
    files.extend(issue(ca, for_peers, &file(&tls.peer_cert), &file(&tls.peer_key))?);
    write(&files, validity.renew, created)?;
    created.kept.extend(kept_lines);
    created.next = ca.is_none().then(|| AFTER_REQUEST.to_owned());
    Ok(())
}

fn params_for_hosts(name: &str, days: u32, hosts: &[String]) -> Result<CertificateParams, Failed> {
    let mut params = params_valid_for(name, days);
    for host in hosts {
        let parsed = CertificateParams::new([host.clone()]);
        let parsed =
            parsed.map_err(|_| Failed::usage(format!("\"{host}\" is not a valid host name")))?;
        params.subject_alt_names.extend(parsed.subject_alt_names);
    }
    Ok(params)
}

fn client(
    config: &Config,
    name: &str,
    signing: &Signing,
    validity: Validity,
    created: &mut CreatedFiles,
) -> Result<(), Failed> {
    let fine = |c: char| c.is_ascii_alphanumeric() || "-_.".contains(c);
    if name.is_empty() || name.len() > 64 || name.starts_with('.') || !name.chars().all(fine) {
        return Err(Failed::usage("a client's name is 1 to 64 letters, digits, -, _ and ."));
    }
    let ca = signer(config, signing)?;
    let trusted = ca_file(config);
    let file = |end: &str| trusted.with_file_name(format!("client-{name}.{end}"));
    let params = params_valid_for(name, validity.days.unwrap_or(DAYS));
    write(&issue(ca.as_ref(), params, &file("pem"), &file("key"))?, validity.renew, created)?;
    created.next = Some(match ca {
        None => AFTER_REQUEST.to_owned(),
        Some(_) => format!(
            "To use it: --ca {} --cert {}, or QUORATE_CA and QUORATE_CERT",
            trusted.display(),
            file("pem").display()
        ),
    });
    Ok(())
}

/// Parameters for a certificate that expires in `days`. It is valid from yesterday, to allow for
/// slow clocks.
fn params_valid_for(name: &str, days: u32) -> CertificateParams {
    let now = SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |since| since.as_secs());
    let date = |seconds: u64| {
        let (year, month, day) = quorate_net::tls::certificate::date(seconds);
        date_time_ymd(year, month, day)
    };
    let mut params = CertificateParams::default();
    params.distinguished_name.push(DnType::CommonName, name);
    params.not_before = date(now.saturating_sub(DAY));
    params.not_after = date(now + u64::from(days) * DAY);
    params
}

fn key_pair() -> Result<KeyPair, Failed> {
    KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256).map_err(|error| failed(&error))
}

/// Writes each file atomically. Without `renew`, writes nothing if any of the files exists.
fn write(files: &[NewFile], renew: bool, created: &mut CreatedFiles) -> Result<(), Failed> {
    if let Some((file, ..)) =
        files.iter().find(|(file, ..)| !renew && file.symlink_metadata().is_ok())
    {
        let text = format!(
            "{} already exists, so nothing was written: --renew replaces it",
            file.display()
        );
        return Err(Failed::new(exit::NO, "exists", text));
    }
    for (file, text, mode) in files {
        let written = write_one(file, text.as_bytes(), *mode, renew);
        written.map_err(|error| Failed::file(&file.to_string_lossy(), &error))?;
        created.files.push(file.display().to_string());
    }
    Ok(())
}

/// Writes a file atomically. Without `renew`, fails if it exists.
pub(super) fn write_one(file: &Path, bytes: &[u8], mode: u32, renew: bool) -> std::io::Result<()> {
    let folder = file.parent().filter(|folder| !folder.as_os_str().is_empty());
    let folder = folder.unwrap_or(Path::new("."));
    std::fs::create_dir_all(folder)?;
    let mut builder = tempfile::Builder::new();
    builder.prefix(".quorate-").suffix(".partial").permissions(Permissions::from_mode(mode));
    let mut new = builder.tempfile_in(folder)?;
    keep_access(new.as_file(), file)?;
    new.write_all(bytes)?;
    new.as_file().sync_all()?;
    let kept = if renew { new.persist(file) } else { new.persist_noclobber(file) };
    kept.map(drop).map_err(|error| error.error)
}

/// Lets the node read a renewed file as it could the old one: as its owner, or through its group.
fn keep_access(new: &File, replaced: &Path) -> std::io::Result<()> {
    let Some(old) = keep_owner(new, replaced) else { return Ok(()) };
    let own = new.metadata()?;
    let lacking = old.mode() & !own.mode() & 0o040;
    if lacking == 0 || own.gid() != old.gid() {
        return Ok(());
    }
    new.set_permissions(Permissions::from_mode(own.mode() | lacking))
}

fn read(file: &Path, content: Content) -> Result<String, Failed> {
    let hint = if file.exists() { "" } else { ". `quorate certs init` creates the CA" };
    pem::read(file, content).map_err(|why| unusable(why + hint))
}

fn unusable(why: String) -> Failed {
    Failed::new(exit::CONFIG, "certificates", why)
}

fn failed(error: &rcgen::Error) -> Failed {
    Failed::new(exit::INTERNAL, "certificates", format!("cannot create the certificate: {error}"))
}
