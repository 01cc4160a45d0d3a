//! The cluster of one seed, and the faults that it suffers.

use std::time::Duration;

use quorate_client::{Client, Grant, Role};
use quorate_harness::proxy::{Delay, Party, Way};
use quorate_harness::{Cluster, Setup};
use tokio::time::sleep;

use super::plan::{Fault, Phase};
use super::program::{Program, UNHURRIED};
use crate::clients::secured::replace_token;
use crate::quorate;

/// Long enough for every client to read its token file.
const TOKEN_POLL: Duration = Duration::from_millis(2_500);

/// Three nodes that require tokens, behind proxies.
pub(super) struct Faults {
    pub(super) cluster: Cluster,
    pub(super) admin: Client,
    pub(super) admin_token: String,
    /// The clients' valid token.
    token: String,
}

impl Faults {
    pub(super) async fn start(seed: u64, window: u64) -> Self {
        let settings = format!("[limits]\nwindow = {window}\n[raft]\nelection_timeout_ms = 500\n");
        let mut cluster = Setup::new(quorate(), 3).more(&settings).proxies(seed).start();
        cluster.leader().await;
        let admin_token = cluster.quorate(&["auth", "init"]).trimmed().success();
        cluster.show(&admin_token);
        let admin = cluster.client().await.with_deadline(UNHURRIED);
        let mut faults = Self { cluster, admin, admin_token, token: String::new() };
        faults.issue_token("old").await;
        faults.cluster.settled().await;
        faults
    }

    /// Only this token may read the key `name`, which shows when a client has switched to it.
    async fn issue_token(&mut self, name: &'static str) {
        let prefixes = ["calls/", "burst/", "lease/", "lock/", name].map(Into::into).into();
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

    /// Injects the phase's fault. Returns once the cluster is able to recover from it.
    pub(super) async fn inject(&mut self, phase: &Phase, leader: u64, programs: &[Program<'_>]) {
        let stall = Duration::from_millis(phase.stall_ms);
        match phase.fault {
            Fault::None | Fault::Backlog => {}
            Fault::FreezeLeader => self.cluster.pause(leader),
            Fault::KillLeader => self.cluster.kill(leader),
            Fault::StopLeader => assert_eq!(self.cluster.stop(leader), Some(0)),
            Fault::Outage => {
                self.cluster.ids().into_iter().for_each(|id| self.cluster.pause(id));
                programs.iter().for_each(|program| program.ask_to_hold(phase));
                sleep(stall).await;
                self.repair();
            }
            Fault::PauseClients => super::each(programs, |it| it.driver.pause(stall)).await,
            Fault::NewToken => self.issue_token("new").await,
            Fault::RefusedToken => {
                replace_token(&self.cluster, &format!("qt_{}", "0".repeat(64)));
                sleep(TOKEN_POLL).await;
                for way in self.ways_to_nodes() {
                    self.cluster.net().reset(way);
                }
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
