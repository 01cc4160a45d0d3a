//! The cluster that gets the copy.

use std::collections::BTreeMap;
use std::time::Duration;

use prost::Message;
use quorate_etcd::Code;
use quorate_etcd::messages::{
    COPY_REPORT, COPY_STEP, CopyReport, CopyRequest, Empty, LeaseLeasesResponse,
};
use quorate_protocol::wire::deserialize;
use quorate_state::kv::copy::{CopyOp, CopyState, CopyStep, Stage};

use super::Halt;
use super::source::LEASES;
use crate::grpc::{GrpcClient, Refused};
use crate::{Cause, Error};

const LEASES_AT_ONCE: usize = 2_000;

/// A cluster of Quorate, reached through etcd's API.
pub struct Target {
    /// The connection.
    pub client: GrpcClient,
    /// The name that the cluster must have.
    pub name: Option<String>,
}

impl Target {
    pub(super) async fn call<T>(&self, path: &str, request: &impl Message) -> Result<T, Error>
    where
        T: Message + Default,
    {
        self.client.call(path, request).await.map_err(|refused| self.failed(&refused))
    }

    /// The error for a refusal, with advice.
    pub fn failed(&self, refused: &Refused) -> Error {
        let mut failed = self.client.failed(refused);
        if refused.is(Code::Unimplemented) {
            failed.message += ". All nodes need etcd.enabled";
        } else if matches!(failed.cause, Cause::NotPermitted) {
            failed.message += ". --token-file must hold an admin's token for all keys";
        }
        failed
    }

    /// The cluster's limits, and its latest copy.
    ///
    /// # Errors
    /// If the call fails, or the cluster has another name.
    pub async fn report(&self) -> Result<(CopyReport, Option<CopyState>), Error> {
        let report: CopyReport = self.call(COPY_REPORT, &Empty {}).await?;
        if let Some(name) = self.name.as_ref().filter(|name| **name != report.cluster) {
            let text = format!("the cluster is named {:?}, and not {name:?}", report.cluster);
            return Err(Error::new(Cause::WrongCluster, text));
        }
        let copy = deserialize::from_slice(&report.copy).map_err(|error| {
            Error::new(Cause::Internal, format!("the node's report is unreadable: {error}"))
        })?;
        Ok((report, copy))
    }

    /// Waits until the copy is finished.
    pub(super) async fn finished(self) -> CopyState {
        loop {
            tokio::time::sleep(Duration::from_secs(2)).await;
            if let Ok((_, Some(copy @ CopyState { stage: Stage::Done, .. }))) = self.report().await
            {
                return copy;
            }
        }
    }

    /// Sends one operation.
    ///
    /// # Errors
    /// If the call fails.
    ///
    /// # Panics
    /// Never: the operation is encoded in memory.
    pub async fn execute(&self, op: &CopyOp) -> Result<(), Refused> {
        let op = rmp_serde::to_vec(op).expect("writes into memory cannot fail").into();
        self.client.call::<Empty>(COPY_STEP, &CopyRequest { op }).await.map(drop)
    }

    pub(super) async fn send(&self, op: &CopyOp) -> Result<(), Halt> {
        self.execute(op).await.map_err(|refused| match refused.is(Code::Aborted) {
            true => Halt::Refused(refused.message),
            false => Halt::Failed(self.failed(&refused)),
        })
    }

    pub(super) async fn step(&self, attempt: u64, step: CopyStep) -> Result<(), Halt> {
        self.send(&CopyOp::Step(attempt, step)).await
    }

    /// Gives the copy exactly the `wanted` leases. `sent` has the times to live that were already
    /// sent.
    pub(super) async fn set_leases(
        &self,
        attempt: u64,
        wanted: &BTreeMap<u64, u64>,
        sent: &BTreeMap<u64, u64>,
    ) -> Result<(), Halt> {
        let listed: LeaseLeasesResponse = self.call(LEASES, &Empty {}).await?;
        let mut there: Vec<u64> = listed.leases.iter().map(|it| it.id.cast_unsigned()).collect();
        there.sort_unstable();
        let is_missing = |(lease, ttl_ms): &(u64, u64)| {
            sent.get(lease) != Some(ttl_ms) || there.binary_search(lease).is_err()
        };
        let all = wanted.iter().map(|(lease, ttl_ms)| (*lease, *ttl_ms));
        for granted in all.filter(is_missing).collect::<Vec<_>>().chunks(LEASES_AT_ONCE) {
            self.step(attempt, CopyStep::Leases { granted: granted.to_vec(), ended: Vec::new() })
                .await?;
        }
        there.retain(|lease| !wanted.contains_key(lease));
        for ended in there.chunks(LEASES_AT_ONCE) {
            self.step(attempt, CopyStep::Leases { granted: Vec::new(), ended: ended.to_vec() })
                .await?;
        }
        Ok(())
    }
}
