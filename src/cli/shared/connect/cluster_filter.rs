//! Stops commands that ask each node, or use HTTP, from using another cluster's nodes. The rules
//! are those of every client, in [`ClusterCheck`].

use std::time::Duration;

use quorate_client::http::refusal::{Refusal, plain};
use quorate_client::http::{NoStore, because};
use quorate_protocol::client::{ClusterCheck, HelloDecision};
use quorate_protocol::wire::client::{ErrorCode, Introduction, Status};
use serde::Deserialize;
use serde_json::Value;

use super::{Attempt, http_get, target};
use crate::cli::args::Common;
use crate::cli::shared::output::{Failed, warn};

/// The most bytes to read of a node's status.
const STATUS_BYTES: u64 = 1 << 20;

/// Filters out the nodes of other clusters, and warns of each once.
pub(crate) struct ClusterFilter {
    pub(crate) endpoints: Vec<String>,
    check: ClusterCheck,
    timeout: Duration,
    json: bool,
}

/// `Ok` if a node may be used, or else the reason why not.
pub(crate) type Admitted = Result<(), String>;

impl ClusterFilter {
    pub(crate) fn new(common: &Common) -> Result<Self, Failed> {
        let (endpoints, cluster) = target(common)?;
        let timeout = Duration::from_millis(common.timeout_ms);
        Ok(Self {
            check: ClusterCheck::new(cluster, &endpoints),
            endpoints,
            timeout,
            json: common.json(),
        })
    }

    /// The cluster's name, if it was given or has been found.
    pub(crate) fn cluster(&self) -> Option<&str> {
        self.check.name()
    }

    /// Records a node's cluster. Do this for all nodes before the first [`Self::admit`].
    pub(crate) fn hear(&mut self, address: &str, cluster: &str) {
        self.check.hear(address, &naming(cluster));
    }

    /// Decides whether a node may be used. Fails if no cluster is named and the endpoints disagree.
    pub(crate) fn admit(&mut self, address: &str, cluster: &str) -> Result<Admitted, Failed> {
        let decision = self.check.conclude(address, &naming(cluster));
        self.follow(decision)
    }

    /// Records the store in a node's status. Do this for all nodes before [`Self::admit_store`].
    pub(crate) fn hear_status(&mut self, address: &str, status: &Status) {
        self.check.hear(address, &introduced(status));
    }

    /// Decides whether to use a member whose address is not among the endpoints. A report without a
    /// store is accepted, because an operator needs to see a member that has none yet. The report
    /// of a node in conflict with its peers is accepted too, because it is the evidence of a split.
    pub(crate) fn admit_store(
        &mut self,
        address: &str,
        status: &Status,
    ) -> Result<Admitted, Failed> {
        if !self.check.has_other_store(address) || !status.conflicts.is_empty() {
            return Ok(Ok(()));
        }
        let decision = self.check.judge_store(address, &introduced(status));
        self.follow(decision)
    }

    /// Like [`Self::admit`], but asks the other endpoints for their names over HTTP.
    pub(crate) fn admit_by_http(
        &mut self,
        address: &str,
        cluster: &str,
    ) -> Result<Admitted, Failed> {
        self.judge(address, &naming(cluster))
    }

    /// Like [`Self::admit_by_http`], for a node that has not named its cluster yet. It must have a
    /// store, and at an address that was not listed, that of the listed nodes.
    pub(crate) fn ask_and_admit(&mut self, address: &str) -> Attempt<()> {
        let status = match ask_status(address, self.timeout) {
            Ok(status) => status,
            Err(error) => return Ok(Err(because(plain(&error)))),
        };
        let reply = introduction(&status);
        if let Err(reason) = self.judge(address, &reply)? {
            return Ok(Err(because(reason)));
        }
        if Status::deserialize(&status).is_ok_and(|it| it.node != 0 && it.lacks_store()) {
            return Ok(Err(NoStore.into()));
        }
        // The listed nodes have just been asked, so asking more of them would not help.
        let decision = self.check.judge_store(address, &reply);
        Ok(self.follow(decision)?.map_err(because))
    }

    fn judge(&mut self, address: &str, reply: &Introduction) -> Result<Admitted, Failed> {
        let mut decision = self.check.judge(address, reply);
        if let HelloDecision::Ask(others) = decision {
            self.ask_all(&others, self.check.time_limit().min(self.timeout));
            decision = self.check.conclude(address, reply);
        }
        self.follow(decision)
    }

    fn ask_all(&mut self, addresses: &[String], timeout: Duration) {
        std::thread::scope(|scope| {
            let asking =
                addresses.iter().map(|it| (it, scope.spawn(move || ask_status(it, timeout))));
            for (address, answer) in asking.collect::<Vec<_>>() {
                if let Ok(Ok(status)) = answer.join() {
                    self.check.hear(address, &introduction(&status));
                }
            }
        });
    }

    fn follow(&mut self, decision: HelloDecision) -> Result<Admitted, Failed> {
        for warning in self.check.take_warnings() {
            warn(self.json, &warning);
        }
        match decision {
            HelloDecision::Accept => Ok(Ok(())),
            HelloDecision::PassOver(reason) => Ok(Err(reason)),
            HelloDecision::Refuse(failure) => Err(quorate_client::Error::from(failure).into()),
            HelloDecision::Ask(_) => unreachable!("the questions have been asked"),
        }
    }
}

fn naming(cluster: &str) -> Introduction {
    Introduction { cluster: Some(cluster.to_owned()), ..Introduction::default() }
}

fn introduced(status: &Status) -> Introduction {
    Introduction { store: status.store, ..naming(&status.cluster) }
}

/// The client addresses of a node's members. A node that refuses the token lists none.
pub(super) fn ask_members(address: &str, timeout: Duration) -> Result<Vec<String>, ureq::Error> {
    ask_status(address, timeout).map(|status| introduction(&status).members)
}

/// A node's status, or null if it refuses.
fn ask_status(address: &str, timeout: Duration) -> Result<Value, ureq::Error> {
    let request = http_get(address, "/v1/status").config().timeout_global(Some(timeout));
    let body = match request.build().call() {
        Ok(mut answer) => answer.body_mut().with_config().limit(STATUS_BYTES).read_to_vec()?,
        Err(ureq::Error::StatusCode(_)) => Vec::new(),
        Err(error) if Refusal::of(&error).is_some() => Vec::new(),
        Err(error) => return Err(error),
    };
    Ok(serde_json::from_slice(&body).unwrap_or_default())
}

/// Reads the cluster, its store and its members from a node's status. A refusal names none.
fn introduction(status: &Value) -> Introduction {
    let Some(cluster) = status["cluster"].as_str() else {
        let refusal = Some(ErrorCode::PermissionDenied);
        return Introduction { refusal, ..Introduction::default() };
    };
    let members = status["members"].as_array().into_iter().flatten();
    let members = members.filter_map(|member| member["client"].as_str()).map(str::to_owned);
    let store = status["store"].as_u64().unwrap_or(0);
    Introduction { members: members.collect(), store, ..naming(cluster) }
}
