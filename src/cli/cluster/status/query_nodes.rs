//! Collects the nodes' reports for `status`, `members` and `doctor`. It queries the endpoints
//! first, then any other nodes in the member list.

use std::pin::pin;
use std::time::{Duration, Instant};

use quorate_core::health::{
    Advice, Condition, Health, Verdict, assess, assess_with_stuck, election_timeout, lesser_alarms,
    memory_alarm,
};
use quorate_protocol::client::Symptom;
use quorate_protocol::types::NodeId;
use quorate_protocol::wire::client::{Conflict, Status};

use super::{Answer, Cause, ClosedPort, ask_each, filter_by_name, filter_by_store, stuck_threads};
use crate::cli::args::Common;
use crate::cli::shared::connect::cluster_filter::ClusterFilter;
use crate::cli::shared::output::{Failed, exit};

/// The pause before nodes are asked again.
const PAUSE: Duration = Duration::from_millis(100);
/// How long a node may take to send its status, unless all nodes are slow.
const BRIEF: Duration = Duration::from_secs(2);
/// How long the members' own addresses may be silent before a load balancer is asked for them.
const HEAD_START: Duration = Duration::from_millis(250);
/// How many requests for each member a load balancer gets, because it may pick nodes at random.
const DRAWS: usize = 4;

/// Which address a member's report should come from.
#[derive(Clone, Copy, PartialEq, Eq)]
enum ReportAddress {
    /// Its own, because the command goes on to use that address, or reports that it fails.
    OwnAddress,
    /// Any, so a load balancer will do.
    AnyAddress,
}

/// The nodes' answers, and the cluster health derived from them.
pub struct NodeSurvey {
    /// The answers, sorted by node id, with unreachable addresses last.
    pub answers: Vec<Answer>,
    /// The cluster's health.
    pub health: Health,
    /// The members that are too stuck to report, each with the cause.
    stuck: Vec<(NodeId, String)>,
}

impl NodeSurvey {
    /// Asks the endpoints, and all members that they name.
    ///
    /// # Errors
    /// If the endpoints cannot be read.
    pub async fn take(common: &Common) -> Result<Self, Failed> {
        Self::collect(common, ClosedPort::Retry, ReportAddress::OwnAddress).await
    }

    /// Like [`NodeSurvey::take`], but a member may also report through a load balancer.
    pub(super) async fn take_by_any_address(common: &Common) -> Result<Self, Failed> {
        Self::collect(common, ClosedPort::Retry, ReportAddress::AnyAddress).await
    }

    /// Like [`NodeSurvey::take`], but does not wait for a stopped node to start.
    ///
    /// # Errors
    /// If the endpoints cannot be read.
    pub async fn take_now(common: &Common) -> Result<Self, Failed> {
        Self::collect(common, ClosedPort::GiveUp, ReportAddress::OwnAddress).await
    }

    async fn collect(
        common: &Common,
        closed: ClosedPort,
        source: ReportAddress,
    ) -> Result<Self, Failed> {
        let filter = ClusterFilter::new(common)?;
        let (mut answers, timeout) = ask_patiently(common, &filter.endpoints, closed).await;
        let mut filter = Filtering { by_name: filters_by_name(common, &filter, &answers), filter };
        filter.apply(&mut answers)?;
        let mut survey = Self { answers, health: assess(&[]), stuck: Vec::new() };
        if source == ReportAddress::AnyAddress {
            survey.ask_behind_balancers(timeout, closed, &mut filter).await?;
        }
        survey.ask(survey.not_asked(), timeout, closed, &mut filter).await?;
        let started = Instant::now();
        let election = survey.reports().map(election_timeout).max().unwrap_or_default();
        let settle_time = (election * 2).min(Duration::from_millis(common.timeout_ms));
        loop {
            survey.forget_replaced_disks();
            survey.health = assess(&survey.reports().collect::<Vec<_>>());
            if survey.is_settled() || started.elapsed() > settle_time {
                if source == ReportAddress::AnyAddress {
                    survey.forget_needless_failures(&filter.filter.endpoints);
                }
                survey.find_stuck().await;
                survey.mark_running();
                return Ok(survey);
            }
            tokio::time::sleep(PAUSE).await;
            survey.ask(survey.answering(), timeout, closed, &mut filter).await?;
        }
    }

    /// The reports of the nodes that answered.
    pub fn reports(&self) -> impl Iterator<Item = &Status> {
        self.answers.iter().filter_map(|answer| answer.status.as_deref().ok())
    }

    /// How many of the nodes are running, with or without a report.
    #[must_use]
    pub fn running(&self) -> usize {
        self.answers.iter().filter(|it| it.status.is_ok() || it.runs.is_some()).count()
    }

    /// Why the node at this address gives no report, if it is running.
    #[must_use]
    pub fn runs_at(&self, address: &str) -> Option<&String> {
        self.answers.iter().find(|it| it.address == address)?.runs.as_ref()
    }

    /// What to do about members that are gone, the most urgent step first.
    #[must_use]
    pub fn advice(&self) -> Vec<Advice> {
        self.health.advice(&self.reports().collect::<Vec<_>>())
    }

    /// The problems to print before any other, because they say which nodes must not be stopped.
    #[must_use]
    pub fn urgent_problems(&self) -> Vec<String> {
        self.token_problem().into_iter().chain(self.memory_alarms()).collect()
    }

    /// Explains which nodes have their data only in memory, and how to save it.
    fn memory_alarms(&self) -> Vec<String> {
        let explain = |Answer { address, status, .. }: &Answer| {
            let alarm = memory_alarm(status.as_ref().ok()?)?;
            Some(match self.health.split {
                None => alarm,
                Some(_) => format!(
                    "{alarm}. There are two clusters, so name the node: quorate --endpoints \
                     {address} backup save --stale FILE"
                ),
            })
        };
        let mut advice = self.advice();
        // Nodes of two clusters may have the same id.
        advice.dedup();
        let answers = advice.into_iter().flat_map(|advice| {
            let is_meant = move |it: &Status| advice == Advice::SaveMemory(NodeId(it.node));
            self.answers.iter().filter(move |it| it.status.as_deref().is_ok_and(is_meant))
        });
        answers.filter_map(explain).collect()
    }

    /// Explains the other alarms of all nodes.
    pub fn lesser_alarms(&self) -> impl Iterator<Item = String> {
        let stuck = self.stuck.iter().map(|(id, cause)| format!("n{id} {cause}"));
        lesser_alarms(&self.reports().collect::<Vec<_>>()).into_iter().chain(stuck)
    }

    /// The endpoints that are not members' addresses, and with which TLS fails, each with the reason.
    /// Usually the certificates lack the name of a load balancer.
    pub fn tls_failures(&self) -> impl Iterator<Item = String> {
        let members = &self.health.members;
        self.answers.iter().filter_map(move |answer @ Answer { address, runs, .. }| {
            let why = runs.as_ref().filter(|_| answer.has_failed(Cause::Tls))?;
            (!members.is_empty() && members.iter().all(|it| it.member.client != *address))
                .then(|| format!("clients cannot connect to {address}: {why}"))
        })
    }

    /// Examines the members that take part in Raft, but leave their clients without an answer.
    async fn find_stuck(&mut self) {
        for it in &self.health.members {
            let member = &it.member;
            let is_heard =
                it.condition != Condition::Unreachable || self.health.leader == Some(member.id);
            let mut own = self.answers.iter_mut().filter(|it| it.address == member.client);
            if is_heard
                && let Some(answer) = own.find(|it| it.status.is_err())
                && let Some(cause) = stuck_threads::cause(&member.peer).await
            {
                answer.runs = Some("it is stuck".to_owned());
                self.stuck.push((member.id, cause));
            }
        }
        let stuck = self.stuck.iter().map(|(id, _)| *id).collect();
        self.health = assess_with_stuck(&self.reports().collect::<Vec<_>>(), stuck);
    }

    /// A node reports a refused disk for some seconds, even if its member has been replaced since.
    /// So for a silent member without a vote, the next step is to start it, not to replace it again.
    fn forget_replaced_disks(&mut self) {
        let answering: Vec<_> = self.reports().map(|it| NodeId(it.node)).collect();
        for report in self.answers.iter_mut().filter_map(|it| it.status.as_deref_mut().ok()) {
            let Status { members, conflicts, .. } = report;
            let may_be_new = |id| {
                members.iter().any(|it| it.id == id && matches!(&*it.role, "learner" | "standby"))
            };
            conflicts.retain(|it| {
                it.kind != Conflict::OTHER_DISK || answering.contains(&it.id) || !may_be_new(it.id)
            });
        }
    }

    fn mark_running(&mut self) {
        let mut members = std::mem::take(&mut self.health.members);
        for it in members.iter_mut().filter(|it| it.condition == Condition::Unreachable) {
            if self.runs_at(&it.member.client).is_some() {
                it.condition = Condition::NoReport;
            }
        }
        self.health.members = members;
    }

    /// The report of node `id`, if it answered.
    #[must_use]
    pub fn report_of(&self, id: NodeId) -> Option<&Status> {
        self.reports().find(|report| report.node == id.0)
    }

    /// Whether member `id` answers neither this command nor the leader.
    pub(super) fn is_down(&self, id: NodeId) -> bool {
        let mut members = self.health.members.iter();
        members.any(|it| it.member.id == id && it.condition == Condition::Unreachable)
    }

    /// The leader's own report, unless the nodes belong to different clusters.
    #[must_use]
    pub fn leader(&self) -> Option<&Status> {
        let id = self.health.leader.filter(|_| self.health.split.is_none())?;
        self.report_of(id).filter(|report| report.role == "leader")
    }

    /// Checks that all nodes belong to the same cluster.
    ///
    /// # Errors
    /// Exit code 1 if they do not.
    pub fn one_cluster(&self) -> Result<(), Failed> {
        let split = self.health.split.as_ref();
        split.map_or(Ok(()), |split| Err(Failed::new(exit::NO, "two_clusters", split)))
    }

    /// A note for each endpoint that is not a member, and so does not count toward the cluster's
    /// health.
    #[must_use]
    pub fn outsiders(&self) -> Vec<String> {
        let members = &self.health.members;
        if members.is_empty() || self.health.split.is_some() {
            return vec![];
        }
        let describe = |Answer { address, status, .. }: &Answer| match status {
            Err(error) if error.has(Cause::Tls) => None,
            Ok(report) if members.iter().all(|it| it.member.id.0 != report.node) => {
                Some(format!("n{} at {address} is not a member, and does not count", report.node))
            }
            Err(_) if members.iter().all(|it| it.member.client != *address) => Some(format!(
                "{address} is not in the member list, and does not count: if its node was removed \
                 or moved, update the file or --endpoints"
            )),
            _ => None,
        };
        self.answers.iter().filter_map(describe).collect()
    }

    /// Asks these addresses, then the members that have not been asked yet.
    async fn ask(
        &mut self,
        mut addresses: Vec<String>,
        timeout: Duration,
        closed: ClosedPort,
        filter: &mut Filtering,
    ) -> Result<(), Failed> {
        while !addresses.is_empty() {
            let mut new = ask_each(&addresses, timeout, closed).await;
            filter.apply(&mut new)?;
            // A load balancer may pick a different node each time. Keep the earlier report, which
            // may be the leader's.
            let is_balanced = |old: &Answer| {
                let node = |answer: &Answer| answer.status.as_ref().ok().map(|it| it.node);
                let now = new.iter().find(|it| it.address == old.address).and_then(node);
                now.is_some() && new.iter().all(|it| node(it) != node(old))
            };
            self.answers.retain(|old| !addresses.contains(&old.address) || is_balanced(old));
            self.answers.extend(new);
            addresses = self.not_asked();
        }
        self.answers.sort_by_key(|it| it.status.as_ref().map_or(u64::MAX, |report| report.node));
        Ok(())
    }

    /// If an endpoint is not a member's address, it may be a load balancer, and the only way to the
    /// nodes. Asks the missing members, and if they are slow, also asks that endpoint many times.
    async fn ask_behind_balancers(
        &mut self,
        timeout: Duration,
        closed: ClosedPort,
        filter: &mut Filtering,
    ) -> Result<(), Failed> {
        let members = assess(&self.reports().collect::<Vec<_>>()).members;
        let mut balancers = self.answering();
        balancers.retain(|address| members.iter().all(|it| it.member.client != *address));
        let missing = self.not_asked();
        if balancers.is_empty() || missing.is_empty() {
            return Ok(());
        }
        let mut direct = pin!(ask_each(&missing, timeout, closed));
        let (mut new, mut drawn) = match tokio::time::timeout(HEAD_START, &mut direct).await {
            Ok(answers) => (answers, Vec::new()),
            Err(_) => {
                let draws = vec![balancers; DRAWS * members.len()].concat();
                let drawn = ask_each(&draws, timeout, ClosedPort::GiveUp).await;
                let mut others = members.iter().filter(|it| missing.contains(&it.member.client));
                let has_all = others.all(|it| drawn.iter().any(|draw| draw.is_of(it.member.id)));
                (if has_all { Vec::new() } else { direct.await }, drawn)
            }
        };
        filter.apply(&mut new)?;
        filter.apply(&mut drawn)?;
        self.answers.extend(new);
        for id in members.iter().map(|it| it.member.id) {
            let place = drawn.iter().position(|draw| draw.is_of(id));
            if let Some(place) = place.filter(|_| self.report_of(id).is_none()) {
                self.answers.push(drawn.swap_remove(place));
            }
        }
        Ok(())
    }

    /// Forgets that a member's own address failed, if the member has reported through another one.
    fn forget_needless_failures(&mut self, endpoints: &[String]) {
        let members = self.health.members.iter().map(|it| &it.member);
        let reported = members.filter(|member| self.report_of(member.id).is_some());
        let mut needless: Vec<_> = reported.map(|member| member.client.clone()).collect();
        needless.retain(|address| !endpoints.contains(address));
        self.answers.retain(|it| it.status.is_ok() || !needless.contains(&it.address));
    }

    fn answering(&self) -> Vec<String> {
        let answered = self.answers.iter().filter(|answer| answer.status.is_ok());
        let mut addresses: Vec<String> = answered.map(|answer| answer.address.clone()).collect();
        addresses.sort();
        addresses.dedup();
        addresses
    }

    fn not_asked(&self) -> Vec<String> {
        let members = assess(&self.reports().collect::<Vec<_>>()).members;
        let missing = members.into_iter().filter(|it| self.report_of(it.member.id).is_none());
        let addresses = missing.map(|it| it.member.client);
        addresses.filter(|address| self.answers.iter().all(|it| it.address != *address)).collect()
    }

    /// Whether the reports agree. Just after a node has started or died they do not.
    fn is_settled(&self) -> bool {
        let agree = self.health.members.iter().all(|it| match it.condition {
            Condition::Well => self.report_of(it.member.id).is_some(),
            Condition::CutOff | Condition::Behind => false,
            Condition::Unreachable
            | Condition::DiskHangs
            | Condition::NeedsSnapshot
            | Condition::DirectoryLost
            | Condition::NoReport => true,
        });
        match self.health.verdict {
            Verdict::Healthy | Verdict::Degraded => agree && self.health.broken_links.is_empty(),
            Verdict::Unknown | Verdict::Stalled => false,
            Verdict::NoLeader | Verdict::NoQuorum | Verdict::Split => true,
        }
    }
}

/// Leaves out the reports of nodes that belong to another cluster or store.
struct Filtering {
    filter: ClusterFilter,
    /// See [`filters_by_name`].
    by_name: bool,
}

impl Filtering {
    fn apply(&mut self, answers: &mut [Answer]) -> Result<(), Failed> {
        if self.by_name {
            filter_by_name(&mut self.filter, answers)?;
        }
        filter_by_store(&mut self.filter, answers)
    }
}

/// Asks the endpoints for their status, without waiting long for some that are dead.
pub async fn ask_endpoints(common: &Common, endpoints: &[String]) -> Vec<Answer> {
    ask_patiently(common, endpoints, ClosedPort::Retry).await.0
}

/// Asks with a short timeout. If no node answers in time, all may be slow, so it asks again with
/// the command's full timeout. Also returns the timeout to use for further requests.
async fn ask_patiently(
    common: &Common,
    endpoints: &[String],
    closed: ClosedPort,
) -> (Vec<Answer>, Duration) {
    let most = Duration::from_millis(common.timeout_ms);
    let brief = most.min(BRIEF);
    let answers = ask_each(endpoints, brief, closed).await;
    let is_late = |it: &Answer| it.has_failed(Cause::Client(Symptom::Late));
    if brief == most || answers.iter().any(|it| it.status.is_ok()) || !answers.iter().any(is_late) {
        return (answers, brief);
    }
    // `ask` keeps a quarter of its time in reserve.
    let long = most.saturating_add(most / 3);
    (ask_each(endpoints, long, closed).await, long)
}

/// Whether to leave out the nodes of other clusters. If they are kept, the report says that the
/// endpoints belong to several clusters, so the operator learns that the list or configuration is
/// wrong.
fn filters_by_name(common: &Common, filter: &ClusterFilter, answers: &[Answer]) -> bool {
    let Some(own) = filter.cluster() else { return false };
    let mut reports = answers.iter().filter_map(|answer| answer.status.as_ref().ok());
    common.cluster.is_some() || reports.all(|report| report.cluster != own)
}
