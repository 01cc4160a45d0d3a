//! The etcd that is copied.

use std::cell::Cell;
use std::collections::{BTreeMap, BTreeSet};
use std::io::Write;
use std::time::Duration;

use prost::Message;
use quorate_backup::etcd_snapshot::Input;
use quorate_backup::spool::Spool;
use quorate_etcd::file::{EtcdFile, ttl_ms};
use quorate_etcd::messages::{
    AlarmAction, AlarmRequest, AlarmResponse, AlarmType, Empty, LeaseLeasesResponse,
    LeaseTimeToLiveRequest, LeaseTimeToLiveResponse, RangeRequest, RangeResponse, ResponseHeader,
    SnapshotResponse,
};
use tokio::time::timeout;

use crate::grpc::{Fault, GrpcClient, Refused, silent};
use crate::{Cause, Error, Frontend};

pub(super) const RANGE: &str = "/etcdserverpb.KV/Range";
pub(super) const LEASES: &str = "/etcdserverpb.Lease/LeaseLeases";
const ALARM: &str = "/etcdserverpb.Maintenance/Alarm";
const DOWNLOAD_SILENCE: Duration = Duration::from_secs(15);
const DOWNLOADS: usize = 5;
const LISTINGS: usize = 10;
/// etcd takes any number as an alarm's member. This one, "quorate" in ASCII, marks a freeze as ours.
const FREEZE_MEMBER_ID: u64 = 0x0071_756f_7261_7465;

pub(super) struct EtcdSource {
    pub(super) client: GrpcClient,
    /// The cluster's id, from its first answer.
    cluster: Cell<Option<u64>>,
}

impl EtcdSource {
    pub(super) fn new(client: GrpcClient) -> Self {
        Self { client, cluster: Cell::new(None) }
    }

    pub(super) fn cluster(&self) -> u64 {
        self.cluster.get().unwrap_or(0)
    }

    pub(super) fn failed(&self, refused: &Refused) -> Error {
        let mut failed = self.client.failed(refused);
        if matches!(failed.cause, Cause::NotPermitted) {
            failed.message += ". --from-user or --from-cert must name a user with the role root";
        }
        failed
    }

    pub(super) async fn call<T: Message + Default>(
        &self,
        path: &str,
        of: &impl Message,
    ) -> Result<T, Error> {
        self.client.call(path, of).await.map_err(|refused| self.failed(&refused))
    }

    /// Checks that an answer is from the same cluster as the first one.
    pub(super) fn check(&self, header: Option<ResponseHeader>) -> Result<ResponseHeader, Error> {
        let header = header.unwrap_or_default();
        if self.cluster.replace(Some(header.cluster_id)).is_some_and(|id| id != header.cluster_id) {
            return Err(Error::usage("the addresses of --from belong to different clusters"));
        }
        Ok(header)
    }

    /// etcd's current revision, which includes every write that it has acknowledged.
    pub(super) async fn revision(&self) -> Result<u64, Error> {
        Ok(self.header().await?.revision.cast_unsigned())
    }

    async fn header(&self) -> Result<ResponseHeader, Error> {
        self.check(self.call::<RangeResponse>(RANGE, &count_nothing()).await?.header)
    }

    /// Whether `revision` can no longer be read.
    pub(super) async fn has_compacted(&self, revision: u64) -> Result<bool, Error> {
        let revision = revision.cast_signed();
        let request = RangeRequest { key: "\0".into(), revision, ..Default::default() };
        match self.client.call::<RangeResponse>(RANGE, &request).await {
            Err(refused) if refused.fault() == Some(Fault::Compacted) => Ok(true),
            read => read.map(|_| false).map_err(|refused| self.failed(&refused)),
        }
    }

    /// Lists etcd's leases. A member answers this without asking the leader, so a read first makes
    /// that member catch up.
    async fn lease_ids(&self) -> Result<impl Iterator<Item = i64> + use<>, Error> {
        let mut caught_up = BTreeSet::new();
        for reads in 1..=LISTINGS {
            // A balancer may send each call to the next member.
            for _ in 0..reads {
                caught_up.insert(self.header().await?.member_id);
            }
            let listed: LeaseLeasesResponse = self.call(LEASES, &Empty {}).await?;
            if caught_up.contains(&self.check(listed.header)?.member_id) {
                return Ok(listed.leases.into_iter().map(|lease| lease.id));
            }
        }
        let text =
            "different etcd members answer at one address: list the members directly in --from";
        Err(Error::new(Cause::Refused, text))
    }

    /// All leases with their times to live. Those in `known` are not asked for again.
    pub(super) async fn leases(
        &self,
        known: &BTreeMap<u64, u64>,
    ) -> Result<BTreeMap<u64, u64>, Error> {
        let mut all = BTreeMap::new();
        for id in self.lease_ids().await? {
            let lease = id.cast_unsigned();
            let time = match known.get(&lease) {
                Some(time) => Some(*time),
                None => self.time_to_live(id).await?,
            };
            all.extend(time.map(|time| (lease, time)));
        }
        Ok(all)
    }

    async fn time_to_live(&self, id: i64) -> Result<Option<u64>, Error> {
        let request = LeaseTimeToLiveRequest { id, keys: false };
        let path = "/etcdserverpb.Lease/LeaseTimeToLive";
        let found: LeaseTimeToLiveResponse = self.call(path, &request).await?;
        Ok((found.granted_ttl > 0).then(|| ttl_ms(found.granted_ttl)))
    }

    /// Whether a run of this command has frozen etcd. Fails if etcd has found damage. The alarm for
    /// a full database is ignored, because such an etcd can be copied.
    pub(super) async fn is_frozen(&self) -> Result<bool, Error> {
        let raised: AlarmResponse = self.call(ALARM, &AlarmRequest::default()).await?;
        let alarms = raised.alarms.iter().filter(|it| it.alarm != AlarmType::NoSpace as i32);
        let Some(other) = alarms.clone().find(|it| it.member_id != FREEZE_MEMBER_ID) else {
            return Ok(alarms.count() > 0);
        };
        let text = format!(
            "etcd has the alarm CORRUPT for its member {:x}, and this command has not raised it. \
             etcd takes no writes until you have replaced that member and run `etcdctl alarm \
             disarm`. Then copy etcd into empty data directories",
            other.member_id
        );
        Err(Error::new(Cause::SourceDamaged, text))
    }

    /// Raises or clears the alarm with which etcd applies no write and revokes no lease
    /// (`etcd:server/etcdserver/apply/corrupt.go`).
    pub(super) async fn set_frozen(&self, is_frozen: bool) -> Result<(), Error> {
        let action = if is_frozen { AlarmAction::Activate } else { AlarmAction::Deactivate } as i32;
        let request =
            AlarmRequest { action, member_id: FREEZE_MEMBER_ID, alarm: AlarmType::Corrupt as i32 };
        self.call::<AlarmResponse>(ALARM, &request).await.map(drop)
    }

    /// Downloads a snapshot with every write that etcd has acknowledged, to a temporary file.
    pub(super) async fn snapshot(&self, frontend: &dyn Frontend) -> Result<EtcdFile<Input>, Error> {
        let mut last = silent();
        for _ in 0..DOWNLOADS {
            // This read makes the member catch up, and the download uses the same connection.
            self.revision().await?;
            let opened = self.download(frontend).await.and_then(|spool| {
                EtcdFile::open(Input::Spool(spool), |_| ())
                    .map_err(|what| Refused::broken(format!("its snapshot is damaged: {what}")))
            });
            match opened {
                Ok(file) => return Ok(file),
                Err(refused) if refused.is_retryable() => last = refused,
                Err(refused) => return Err(self.failed(&refused)),
            }
            self.client.leave();
        }
        Err(self.failed(&last))
    }

    async fn download(&self, frontend: &dyn Frontend) -> Result<Spool, Refused> {
        let path = "/etcdserverpb.Maintenance/Snapshot";
        let mut responses = self.client.open(path, &Empty {}, true).await?;
        let mut spool = Spool::new(&std::env::temp_dir());
        let bar = frontend.step("downloading", 0);
        while let Some(SnapshotResponse { blob, remaining_bytes, .. }) =
            timeout(DOWNLOAD_SILENCE, responses.next()).await.map_err(|_| silent())??
        {
            spool.write_all(&blob).map_err(Refused::broken)?;
            bar.add(blob.len() as u64);
            bar.set_remaining(remaining_bytes);
        }
        Ok(spool)
    }
}

/// The cheapest read that makes a member catch up.
pub(super) fn count_nothing() -> RangeRequest {
    RangeRequest { key: "\0".into(), count_only: true, ..Default::default() }
}
