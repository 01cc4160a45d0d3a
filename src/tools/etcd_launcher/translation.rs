//! Puts a node's configuration together from etcd's flags.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::path::{Path, PathBuf};

use quorate_net::tls::{Files, Keyring, Pair, Role};
use quorate_protocol::types::{ClusterId, Index, Membership};
use tempfile::TempDir;
use toml::{Table, Value};
use ureq::Agent;

use super::addresses::{Listening, Url, Wildcards, preferred, urls};
use super::bootstrap::{self, Bootstrap};
use super::flag_set::FlagSet;
use super::saved_config::{self, Origin};
use super::settings::{self, Settings};
use super::tls_flags::{self, Side};
use super::{Purpose, auto_tls, http_flags, refused};
use crate::Error;
use crate::http::agent_with;
use crate::text::escape;

pub(super) struct Translation {
    pub(super) data_dir: PathBuf,
    pub(super) bootstrap: Bootstrap,
    settings: Settings,
    addresses: Addresses,
    origin: Origin,
    /// The peer addresses of the other members in `--initial-cluster`.
    pub(super) named: Vec<String>,
    /// What is less secure than the flags suggest.
    pub(super) warning: Option<String>,
    /// Has the generated certificates of a check.
    _scratch: Option<TempDir>,
}

struct Addresses {
    clients: Listening,
    http: Listening,
    peers: Listening,
    probes: Listening,
    client: Url,
    peer: Url,
}

fn name(flag_set: &FlagSet) -> &str {
    flag_set.text("name").unwrap_or("default")
}

pub(super) fn absolute(path: &str) -> Result<PathBuf, Error> {
    std::path::absolute(path).map_err(|error| Error::file(path, &error))
}

pub(super) fn data_dir(flag_set: &FlagSet) -> Result<PathBuf, Error> {
    if flag_set.text("data-dir").is_none() && Path::new("/bitnami/etcd").is_dir() {
        return Err(refused(
            "/bitnami/etcd is mounted, but only Bitnami's scripts use it by default: set \
             ETCD_DATA_DIR=/bitnami/etcd/data and ETCD_LISTEN_CLIENT_URLS",
        ));
    }
    absolute(flag_set.text("data-dir").unwrap_or(&format!("{}.etcd", name(flag_set))))
}

impl Addresses {
    /// `listed` is the node's URL in `--initial-cluster`, by which the others know it.
    fn of(
        flag_set: &FlagSet,
        listed: Option<&Url>,
        notes: &mut Vec<String>,
    ) -> Result<Self, Error> {
        let last = saved_config::listening(&data_dir(flag_set)?);
        let mut wildcards = Wildcards { last, notes };
        let mut listening =
            |urls, wanted: Option<&Url>| Listening::on(urls, wanted, &mut wildcards);
        let or_usual = |flag, usual| match urls(flag_set, flag)? {
            none if none.is_empty() => Url::parse(flag, usual).map(|url| vec![url]),
            urls => Ok(urls),
        };
        let wanted = urls(flag_set, "advertise-client-urls")?;
        let wanted = preferred(&wanted);
        let mut clients = or_usual("listen-client-urls", "http://localhost:2379")?;
        let http = listening(http_flags::urls_beside(flag_set, &mut clients)?, wanted)?;
        let clients = listening(clients, wanted)?;
        let probes = listening(urls(flag_set, "listen-metrics-urls")?, wanted)?;
        let of_peer = urls(flag_set, "initial-advertise-peer-urls")?;
        let of_peer = listed.or(preferred(&of_peer));
        let peers = listening(or_usual("listen-peer-urls", "http://localhost:2380")?, of_peer)?;
        if peers.urls.iter().chain(of_peer).any(|url| url.has_tls != peers.own().has_tls) {
            return Err(mixed_peers());
        }
        let (client, peer) = (clients.advertised(wanted), peers.advertised(of_peer));
        if !client.has_tls && probes.urls.iter().any(|url| url.has_tls) {
            return Err(refused(
                "--listen-metrics-urls has an https URL, but the clients' URLs are all plain, and \
                 metrics have TLS only if clients do: serve the metrics at an http URL, or add an \
                 https URL to --listen-client-urls",
            ));
        }
        Ok(Self { clients, http, peers, probes, client, peer })
    }

    /// Writes the certificates of `--auto-tls` and `--peer-auto-tls` below `dir`.
    fn make_certificates(
        &self,
        flag_set: &FlagSet,
        sides: &[Option<Side>; 2],
        dir: &Path,
    ) -> Result<(), Error> {
        let [clients, peers] = [(&self.clients, &self.client), (&self.peers, &self.peer)]
            .map(|(listening, own)| [&listening.urls[..], std::slice::from_ref(own)].concat());
        let clients = [clients, self.http.urls.clone()].concat();
        let years = flag_set.number("self-signed-cert-validity").unwrap_or(1);
        for ((name, urls), side) in [("client", clients), ("peer", peers)].iter().zip(sides) {
            if side.as_ref().is_some_and(|side| side.is_automatic) {
                auto_tls::write(dir, name, urls, years)?;
            }
        }
        Ok(())
    }
}

/// The peer URL of the node's last start, if it still listens there. As in etcd, only a first start
/// needs `--initial-advertise-peer-urls`.
fn last_advertised(flag_set: &FlagSet, address: &str) -> Option<Url> {
    let (host, port) = address.rsplit_once(':')?;
    let is_name = host.trim_matches(['[', ']']).parse::<IpAddr>().is_err();
    let covers = |url: &&Url| {
        let own = url.address();
        let may_be_named = is_name && (host != "localhost" || url.is_local());
        own.strip_suffix(&format!(":{port}"))
            .is_some_and(|own| may_be_named || [host, "0.0.0.0", "[::]"].contains(&own))
    };
    let has_tls = urls(flag_set, "listen-peer-urls").ok()?.iter().find(covers)?.has_tls;
    Url::parse("", &format!("{}://{address}", if has_tls { "https" } else { "http" })).ok()
}

/// Catches a unit file that was copied with `--name` unchanged: the node would act as another member.
fn check_own_entry(flag_set: &FlagSet, listed: Option<&Url>) -> Result<(), Error> {
    let name = escape(name(flag_set).as_bytes());
    let advertised = urls(flag_set, "initial-advertise-peer-urls")?;
    let is_own = |listed: &Url| {
        advertised.is_empty() || advertised.iter().any(|url| url.leads_to(&listed.address()))
    };
    match listed {
        Some(url) if is_own(url) => Ok(()),
        Some(url) => Err(refused(format!(
            "--initial-cluster has {name} at {}, which is not in --initial-advertise-peer-urls: check --name",
            url.text()
        ))),
        None => Err(refused(format!("--initial-cluster has no member named {name}: check --name"))),
    }
}

/// etcd discovers its members only if it has no data (`etcd:server/embed/etcd.go`).
fn check_discovery(
    flag_set: &FlagSet,
    has_data: bool,
    notes: &mut Vec<String>,
) -> Result<(), Error> {
    let flags = ["discovery", "discovery-srv", "discovery-endpoints"];
    for flag in flags.into_iter().filter(|flag| flag_set.text(flag).is_some()) {
        if !has_data {
            return Err(refused(format!(
                "--{flag} is refused: members are not discovered: list them in `--initial-cluster`"
            )));
        }
        notes.push(format!("--{flag} is ignored: this member has data"));
    }
    Ok(())
}

fn mixed_peers() -> Error {
    refused("the peer URLs must all begin with http://, or all with https://")
}

impl Translation {
    /// Only a start writes to the data directory. A new member always asks the others for its id.
    /// `taken` is the bootstrap of a member whose directory is still etcd's.
    pub(super) fn of(
        flag_set: &FlagSet,
        taken: Option<Bootstrap>,
        purpose: Purpose,
        notes: &mut Vec<String>,
    ) -> Result<Self, Error> {
        let (name, data_dir) = (name(flag_set), data_dir(flag_set)?);
        let is_taken_over = purpose == Purpose::Start && taken.is_some();
        let stored =
            taken.map_or_else(|| Bootstrap::stored(&data_dir), |bootstrap| Ok(Some(bootstrap)))?;
        check_discovery(flag_set, stored.is_some(), notes)?;
        let listed = bootstrap::listed(flag_set)?;
        if stored.is_none() && !listed.is_empty() {
            check_own_entry(flag_set, listed.get(name))?;
        }
        let is_moved = stored.is_some() && flag_set.text("initial-advertise-peer-urls").is_some();
        let known = stored.as_ref().and_then(|it| last_advertised(flag_set, it.address.as_ref()?));
        let own = listed.get(name).or(known.as_ref());
        let addresses = Addresses::of(flag_set, own.filter(|_| !is_moved), notes)?;
        let generates = flag_set.is_on("auto-tls") || flag_set.is_on("peer-auto-tls");
        let scratch = (purpose == Purpose::Check && generates).then(scratch).transpose()?;
        let lasting =
            if is_taken_over { auto_tls::in_takeover(&data_dir) } else { data_dir.clone() };
        let generated = scratch.as_ref().map_or(&*lasting, TempDir::path);
        let side = |url: &Url, prefix| {
            url.has_tls.then(|| tls_flags::side(flag_set, prefix, generated)).transpose()
        };
        let sides = [side(&addresses.client, "")?, side(&addresses.peer, "peer-")?];
        let mut settings = Settings::default();
        settings::translate(flag_set, &mut settings, notes)?;
        tls_flags::translate(flag_set, sides.each_ref().map(Option::as_ref), &mut settings)?;
        http_flags::translate(
            flag_set,
            [&addresses.clients.urls, &addresses.http.urls],
            &mut settings,
            notes,
        );
        let is_listed = purpose == Purpose::Print && stored.is_none() && !listed.is_empty();
        let mut bootstrap = match stored {
            Some(bootstrap) => bootstrap,
            None => first_bootstrap(flag_set, &listed, &addresses.peer, sides[1].as_ref())?,
        };
        if purpose != Purpose::Print {
            addresses.make_certificates(flag_set, &sides, generated)?;
        }
        settings.set("etcd.name", name);
        // This node may have moved to the original address of another member.
        bootstrap.peers.retain(|other| !other.ends_with(&format!("={}", addresses.peer.address())));
        let origin = if is_listed { Origin::Listed } else { Origin::Unconfirmed };
        let others = listed.iter().filter(|(other, _)| *other != name);
        let named = others.map(|(_, url)| url.address()).collect();
        let warning = tls_flags::warning(flag_set, sides[1].as_ref());
        Ok(Self {
            data_dir,
            bootstrap,
            settings,
            addresses,
            origin,
            named,
            warning,
            _scratch: scratch,
        })
    }

    /// The configuration that the node starts with.
    pub(super) fn text(&self) -> String {
        self.text_at(&self.bootstrap, &self.addresses.peer.address(), &self.origin)
    }

    /// The configuration with the members that the node knew when its log ended at `index`.
    pub(super) fn text_with(
        &self,
        bootstrap: &Bootstrap,
        cluster: ClusterId,
        index: Index,
        all: &Membership,
    ) -> String {
        let bootstrap = bootstrap.among(all);
        // The members' files give one cluster only if they spell each address the same way.
        let own = all.member(bootstrap.id).filter(|_| !bootstrap.peers.is_empty());
        let peer = own.map_or_else(|| self.addresses.peer.address(), |own| own.peer.clone());
        let members = saved_config::describe(&saved_config::restorable(all));
        self.text_at(&bootstrap, &peer, &Origin::Followed { cluster, index, members })
    }

    fn text_at(&self, bootstrap: &Bootstrap, peer: &str, origin: &Origin) -> String {
        let Self { data_dir, addresses, named, .. } = self;
        let Addresses { clients, peers, probes, client, .. } = addresses;
        let mut settings = self.settings.clone();
        settings.set("cluster.name", &*bootstrap.cluster);
        settings.list("cluster.join", bootstrap.join.clone());
        settings.list("cluster.peers", bootstrap.peers.clone());
        settings.list("listen.clients", clients.urls[1..].iter().map(Url::text).collect());
        settings.list("listen.peers", peers.urls[1..].iter().map(Url::address).collect());
        settings.list("listen.probes", probes.urls.iter().map(Url::text).collect());
        let node = [
            ("id", Value::from(bootstrap.id.0.cast_signed())),
            ("client", clients.own().address().into()),
            ("client_advertise", client.address().into()),
            ("peer", peers.own().address().into()),
            ("peer_advertise", peer.into()),
            ("data_dir", (*data_dir.to_string_lossy()).into()),
            // The flags name each address, so none is exposed by accident.
            ("insecure_listen", true.into()),
        ];
        let node: Table = node.into_iter().map(|(key, value)| (key.to_owned(), value)).collect();
        settings.0.insert("node".to_owned(), vec![node].into());
        format!("{}\n\n{}", saved_config::heading(origin, named), settings.0)
    }
}

fn first_bootstrap(
    flag_set: &FlagSet,
    listed: &BTreeMap<String, Url>,
    own: &Url,
    tls: Option<&Side>,
) -> Result<Bootstrap, Error> {
    if listed.values().any(|url| url.has_tls != own.has_tls) {
        return Err(mixed_peers());
    }
    match flag_set.text("initial-cluster-state").unwrap_or("new") {
        "new" => Bootstrap::new_cluster(flag_set, name(flag_set), listed),
        "existing" => {
            let others = listed.iter().filter(|(other, _)| *other != name(flag_set));
            let others: Vec<_> = others.map(|(_, url)| url).collect();
            Bootstrap::joining(&agent(tls, own)?, own, &others, listed)
        }
        _ => Err(refused("--initial-cluster-state takes new or existing")),
    }
}

fn scratch() -> Result<TempDir, Error> {
    tempfile::tempdir().map_err(|error| Error::file("a temporary directory", &error))
}

/// A client for the peer addresses of the other members.
fn agent(tls: Option<&Side>, own: &Url) -> Result<Agent, Error> {
    let Some(side) = tls else { return Ok(agent_with(None, false)) };
    // Use temporary certificates: the node's own are made only once it is certain to start.
    let scratch = side.is_automatic.then(scratch).transpose()?;
    scratch
        .iter()
        .try_for_each(|dir| auto_tls::write(dir.path(), "peer", std::slice::from_ref(own), 1))?;
    let [certificate, key, ca] =
        scratch.as_ref().map_or(side.files.clone(), |it| auto_tls::paths(it.path(), "peer"));
    let keyring = Keyring::open(Files { ca, own: Some(Pair { certificate, key }) }, Role::Member)
        .map_err(refused)?;
    Ok(agent_with(Some(keyring.into()), true))
}
