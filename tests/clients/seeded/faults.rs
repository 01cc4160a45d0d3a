//! The cluster of one seed, and the faults that it suffers.

use std::net::TcpListener;
use std::time::Duration;

use quorate_client::{Builder, Client, Grant, Role};
use quorate_harness::proxy::{Delay, Party, Way};
use quorate_harness::{Cluster, Setup};
use tokio::time::sleep;

use super::account::ACCOUNT;
use super::balancer::Balancer;
use super::baseline::Baseline;
use super::plan::{Fault, Phase, Plan};
use super::program::{Program, UNHURRIED};
use crate::clients::secured::replace_token;
use crate::quorate;

/// Long enough for every client to read its token file.
const TOKEN_POLL: Duration = Duration::from_millis(2_500);

/// Long enough for a program that wakes to send something.
const FIRST_SEND: Duration = Duration::from_millis(500);

/// The keys that the clients may use.
const PREFIXES: [&str; 10] = [
    "calls/",
    "counters/",
    "burst/",
    "lease/",
    "lock/",
    "guarded/",
    "services/",
    "queue/",
    "done/",
    ACCOUNT,
];

/// Three nodes that require tokens, behind proxies.
pub(super) struct Faults {
    pub(super) cluster: Cluster,
    pub(super) admin: Client,
    admin_token: String,
    /// The clients' valid token.
    token: String,
    /// The addresses that the nodes advertise behind a balancer. Nothing answers there.
    firewall: Vec<TcpListener>,
}

impl Faults {
    pub(super) async fn start(seed: u64, plan: &Plan) -> Self {
        let settings = format!(
            "[limits]\nwindow = {}\n[session]\nttl_ms = {}\n[raft]\nelection_timeout_ms = 500\n",
            plan.window, plan.session_ttl_ms
        );
        let mut cluster = Setup::new(quorate(), 3).more(&settings).proxies(seed).prepare();
        let firewall = if plan.is_balanced { advertise_silence(&cluster) } else { Vec::new() };
        cluster.start_all();
        let leader = &cluster.addresses[&cluster.leader().await];
        let admin_token =
            cluster.quorate(&["--endpoints", leader, "auth", "init"]).trimmed().success();
        cluster.show(&admin_token);
        // A follower refuses a token that it has not applied yet.
        cluster.settled().await;
        let builder = own_client(&admin_token, plan.is_balanced).endpoints(cluster.endpoints());
        let admin = builder.deadline(UNHURRIED).connect().await.unwrap();
        let mut faults = Self { cluster, admin, admin_token, token: String::new(), firewall };
        faults.issue_token("old").await;
        faults.cluster.settled().await;
        faults
    }

    pub(super) fn baseline(&self) -> Baseline {
        let (token, is_balanced) = (self.admin_token.clone(), self.is_balanced());
        Baseline::new(self.cluster.endpoints(), move || own_client(&token, is_balanced))
    }

    fn is_balanced(&self) -> bool {
        !self.firewall.is_empty()
    }

    /// A balancer for one client, if the plan has them. It picks the leader last, so that the
    /// client is sent to the leader's own address first.
    pub(super) async fn balancer(&self) -> Option<Balancer> {
        let leader = self.cluster.leader().await;
        let mut nodes = self.endpoints_without(leader);
        nodes.push(self.cluster.endpoint(leader).to_owned());
        self.is_balanced().then(|| Balancer::start(nodes))
    }

    fn endpoints_without(&self, id: u64) -> Vec<String> {
        self.cluster.others(id).into_iter().map(|id| self.cluster.endpoint(id).to_owned()).collect()
    }

    /// Only this token may read the key `name`, which shows when a client has switched to it. Each token
    /// covers the keys of the first, or it could not go on with that one's empty leases.
    async fn issue_token(&mut self, name: &'static str) {
        let prefixes = PREFIXES.into_iter().chain(["old", name]).map(Into::into).collect();
        let grant = Grant { role: Role::Writer, prefixes };
        self.token = self.admin.create_token(name, grant, None).await.unwrap();
        replace_token(&self.cluster, &self.token);
    }

    fn ways_to_nodes(&self) -> impl Iterator<Item = Way> {
        self.cluster.ids().into_iter().map(|id| Way::new(Party::Clients, Party::Node(id)))
    }

    pub(super) fn set_round_trip(&self, round_trip_ms: u64) {
        let delay = Delay::Fixed(Duration::from_millis(round_trip_ms) / 2);
        for way in self.ways_to_nodes().flat_map(|way| [way, way.back()]) {
            self.cluster.net().change(way, |rules| rules.delay = delay);
        }
    }

    pub(super) fn hold_replies(&self, holds: bool) {
        for way in self.ways_to_nodes() {
            self.cluster.net().change(way.back(), |rules| rules.clogged = holds);
        }
    }

    pub(super) fn break_connections(&self) {
        for way in self.ways_to_nodes() {
            self.cluster.net().reset(way);
        }
    }

    /// Breaks the connections a little after `wake`. What the clients send until then is lost.
    pub(super) async fn break_connections_after(&self, wake: impl FnOnce()) {
        let hold = |holds| {
            for way in self.ways_to_nodes().flat_map(|way| [way, way.back()]) {
                self.cluster.net().change(way, |rules| rules.clogged = holds);
            }
        };
        hold(true);
        wake();
        sleep(FIRST_SEND).await;
        self.break_connections();
        hold(false);
    }

    /// Injects the phase's fault. Returns once the cluster is able to recover from it.
    pub(super) async fn inject(&mut self, phase: &Phase, leader: u64, programs: &[Program<'_>]) {
        let stall = Duration::from_millis(phase.stall_ms);
        match phase.fault {
            // A nap and refusals come before the phase's calls.
            Fault::None | Fault::Backlog | Fault::Nap(_) | Fault::Refusals => {}
            Fault::FreezeLeader => {
                self.cluster.pause(leader);
                // Otherwise luck would decide how often a client waits for the frozen node.
                for balancer in programs.iter().filter_map(|program| program.balancer.as_ref()) {
                    balancer.set_nodes(self.endpoints_without(leader));
                }
            }
            Fault::KillLeader => self.cluster.kill(leader),
            Fault::StopLeader => assert_eq!(self.cluster.stop(leader), Some(0)),
            Fault::Outage | Fault::LongOutage => {
                self.cluster.ids().into_iter().for_each(|id| self.cluster.pause(id));
                if phase.fault == Fault::Outage {
                    programs.iter().for_each(|program| program.ask_to_hold(phase));
                }
                sleep(stall).await;
                self.repair();
            }
            Fault::PauseClients => super::each(programs, |it| it.driver.pause(stall)).await,
            Fault::NewToken => self.issue_token("new").await,
            Fault::RefusedToken => {
                replace_token(&self.cluster, &format!("qt_{}", "0".repeat(64)));
                sleep(TOKEN_POLL).await;
                self.break_connections();
            }
        }
    }

    pub(super) fn repair(&mut self) {
        replace_token(&self.cluster, &self.token);
        for id in self.cluster.ids() {
            if self.cluster.is_running(id) {
                self.cluster.resume(id);
            } else {
                self.cluster.start_node(id);
            }
        }
    }
}

/// The settings of the test's own clients. Behind a balancer, they do not follow a node's redirect.
fn own_client(token: &str, is_balanced: bool) -> Builder {
    let builder = Client::builder().token(token);
    if is_balanced { builder.relay(true) } else { builder }
}

/// Makes each node advertise an address that never answers, instead of its proxy's.
fn advertise_silence(cluster: &Cluster) -> Vec<TcpListener> {
    let replace = |proxy: String| {
        let silent = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = silent.local_addr().unwrap();
        cluster.edit_config(&format!("\"{proxy}\""), &format!("\"{address}\""));
        silent
    };
    cluster.endpoints().into_iter().map(replace).collect()
}
