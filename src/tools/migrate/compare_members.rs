//! Compares etcd's members with each other. The copy comes from one of them, so a comparison with that
//! one alone would not show that it is damaged.

use std::collections::BTreeMap;
use std::time::Duration;

use futures_util::future::join_all;
use quorate_etcd::messages::{
    HashKvRequest, HashKvResponse, Member, MemberListRequest, MemberListResponse, RangeResponse,
    ResponseHeader,
};

use super::source::{EtcdSource, RANGE, count_nothing};
use crate::grpc::{Fault, GrpcClient};
use crate::text::escape;
use crate::{Cause, Error, Frontend};

const ANSWER: Duration = Duration::from_secs(5);
/// The time limit for a hash, for which a member reads its whole database.
const HASHING: Duration = Duration::from_secs(600);
/// How many times to compare. Hashes also differ while only some members have applied a compaction.
const ROUNDS: usize = 3;

/// The voting members that answer. It is empty if etcd has only one.
#[derive(Default)]
pub(super) struct Members(Vec<Reached>);

struct Reached {
    id: u64,
    name: String,
    client: GrpcClient,
}

impl EtcdSource {
    /// Fails for etcd's gRPC proxy, which lists only itself, without an id.
    pub(super) async fn voters(&self) -> Result<Vec<Member>, Error> {
        let path = "/etcdserverpb.Cluster/MemberList";
        let listed: MemberListResponse = self.call(path, &MemberListRequest::default()).await?;
        if listed.members.is_empty() || listed.members.iter().any(|member| member.id == 0) {
            let text = "--from names a gRPC proxy, through which etcd's members cannot be compared: \
                        name the members themselves";
            return Err(Error::new(Cause::Refused, text));
        }
        Ok(listed.members.into_iter().filter(|member| !member.is_learner).collect())
    }

    /// Returns the members, if all that answer have the same keys and are a majority.
    pub(super) async fn agreeing_members(&self, frontend: &dyn Frontend) -> Result<Members, Error> {
        let voters = self.voters().await?;
        if voters.len() == 1 {
            return Ok(Members::default());
        }
        let members = self.reach(&voters).await;
        let missing = voters.iter().filter(|it| members.0.iter().all(|found| found.id != it.id));
        let missing: Vec<_> = missing.map(described).collect();
        if 2 * members.0.len() <= voters.len() {
            let text = format!(
                "too few of etcd's members can be compared. Add the addresses of these to --from: {}",
                missing.join(", ")
            );
            return Err(Error::new(Cause::Unreachable, text));
        }
        for member in missing {
            frontend.warn(&format!("etcd's member {member} does not answer, and is not compared"));
        }
        members.compare().await.map(|()| members)
    }

    /// Tries the given addresses, and then those that the other members advertise.
    async fn reach(&self, voters: &[Member]) -> Members {
        let given = self.client.endpoints();
        let mut found = self.ask(given.iter().map(String::as_str), voters).await;
        let others = voters.iter().filter(|voter| !found.contains_key(&voter.id));
        let scheme = format!("{}://", self.client.scheme());
        let advertised =
            others.flat_map(|it| &it.client_urls).filter_map(|it| it.strip_prefix(&scheme));
        // Another machine's loopback address would lead to this machine.
        let is_here = given.iter().any(|address| is_loopback(address));
        let advertised: Vec<_> = advertised.filter(|it| is_here || !is_loopback(it)).collect();
        found.append(&mut self.ask(advertised.into_iter(), voters).await);
        Members(found.into_values().collect())
    }

    async fn ask(
        &self,
        addresses: impl Iterator<Item = &str>,
        voters: &[Member],
    ) -> BTreeMap<u64, Reached> {
        let ask = async |address: &str| {
            let client = self.client.at(address.trim_end_matches('/'));
            let header = header(&client).await.filter(|it| it.cluster_id == self.cluster())?;
            let voter = voters.iter().find(|voter| voter.id == header.member_id)?;
            Some((voter.id, Reached { id: voter.id, name: escape(voter.name.as_bytes()), client }))
        };
        join_all(addresses.map(ask)).await.into_iter().flatten().collect()
    }
}

impl Members {
    async fn compare(&self) -> Result<(), Error> {
        let mut seen = String::new();
        for _ in 0..ROUNDS {
            let newest = self.revisions().await.into_iter().flatten().max().unwrap_or(0);
            let hashes = join_all(self.0.iter().map(|member| member.hash(newest))).await;
            if hashes.iter().all(|hash| hash.is_ok() && Some(hash) == hashes.first()) {
                return Ok(());
            }
            let rows = self.0.iter().zip(hashes).map(|(member, hash)| match hash {
                Ok((hash, _)) => format!("{} has {hash}", member.name),
                Err(why) => format!("{} gives none ({why})", member.name),
            });
            seen = format!("at revision {newest}: {}", rows.collect::<Vec<_>>().join(", "));
        }
        Err(disagree(&format!("in the hash of their keys {seen}")))
    }

    /// Checks that every member that still answers is at this revision.
    pub(super) async fn require_revision(&self, revision: u64) -> Result<(), Error> {
        let found = self.0.iter().zip(self.revisions().await);
        let mut found = found.filter_map(|(member, own)| Some((&member.name, own?)));
        found.find(|(_, own)| own.cast_unsigned() != revision).map_or(Ok(()), |(name, own)| {
            Err(disagree(&format!("in their revision: {name} is at {own}, another at {revision}")))
        })
    }

    async fn revisions(&self) -> Vec<Option<i64>> {
        join_all(self.0.iter().map(async |it| Some(header(&it.client).await?.revision))).await
    }
}

impl Reached {
    /// The member's hash, and the compacted revision from which it is computed.
    async fn hash(&self, revision: i64) -> Result<(u32, i64), String> {
        // This read makes the member catch up.
        header(&self.client).await;
        let ask = async |revision| {
            let (path, request) = ("/etcdserverpb.Maintenance/HashKV", HashKvRequest { revision });
            self.client.attempt::<HashKvResponse>(path, &request, HASHING).await
        };
        let found = match ask(revision).await {
            // If the newest revision is compacted, etcd gives its hash only as "the current
            // revision" (0).
            Err(refused) if refused.fault() == Some(Fault::Compacted) => ask(0).await,
            found => found,
        };
        let found = found.map_err(|refused| refused.to_string())?;
        if found.header.is_some_and(|header| header.member_id != self.id) {
            return Err("a different member answered at its address".to_owned());
        }
        Ok((found.hash, found.compact_revision))
    }
}

async fn header(client: &GrpcClient) -> Option<ResponseHeader> {
    client.attempt::<RangeResponse>(RANGE, &count_nothing(), ANSWER).await.ok()?.header
}

fn is_loopback(address: &str) -> bool {
    ["localhost:", "127.", "0.0.0.0:", "[::1]", "[::]"].iter().any(|it| address.starts_with(it))
}

fn described(member: &Member) -> String {
    escape(format!("{} ({})", member.name, member.client_urls.join(", ")).as_bytes())
}

fn disagree(how: &str) -> Error {
    let text = format!(
        "etcd's members differ {how}. Replace the damaged member, and then copy etcd again into \
         empty data directories"
    );
    Error::new(Cause::Different, text)
}
