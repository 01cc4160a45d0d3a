//! A cluster that counts its heaps, and the data that its clients ask for.

use std::fs;
use std::sync::LazyLock;

use bytes::Bytes;
use futures_util::{StreamExt, stream};
use prost::Message;
use quorate_client::Client;
use quorate_etcd::messages::{
    AuthRoleAddRequest, AuthRoleGrantPermissionRequest, AuthUserAddRequest,
    AuthUserGrantRoleRequest, Permission, UserAddOptions,
};
use quorate_harness::grpc::Grpc;
use quorate_harness::raw::{Socket, allow_open_files};
use quorate_harness::{Cluster, Setup, TIMEOUT, wait_for};
use quorate_protocol::wire::client::{
    AccessOp, CompareAndSwap, Expect, Grant, LeaseOp, Op, Put, QueueAction, QueueOp, Role, Token,
};

use crate::{STEADY, quorate};

pub(super) const MIB: usize = 1 << 20;
/// The memory of each node.
pub(super) const MEMORY: usize = 256 * MIB;
/// The history of a store whose values are overwritten. It is short, so that it hides little.
pub(super) const SHORT_HISTORY: usize = 4 * MIB;
/// The lease of the long keys.
pub(super) const LEASE: u64 = 1;
pub(super) const LEASES: u64 = 3_000;
pub(super) const TOKENS: u8 = 100;
/// How many roles and users there are, and how many permissions the first role has.
pub(super) const NAMES: usize = 200;

/// Keys and their values. A list of other things has their names as keys.
pub(super) type Entries = Vec<(Bytes, Bytes)>;

/// What the answers consist of.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Values {
    /// All answers have the same value.
    Equal,
    Distinct,
    /// Each answer has a value of its own, which the store soon drops.
    Overwritten,
    /// Values of an earlier revision, which are only in files.
    Old,
    /// Entries that take far more memory than their keys and values.
    Tiny,
    LongKeys,
    /// Leases, tokens, roles, users, queues, and a reply that a session keeps.
    Records,
}

/// The keys are `k/GROUP/NUMBER`, padded to `key_bytes`.
pub(super) struct Shape {
    pub(super) groups: usize,
    keys: usize,
    key_bytes: usize,
    pub(super) value_bytes: usize,
}

/// Letters that repeat only after 4,093, so that a misplaced piece of a value shows.
static LETTERS: LazyLock<Bytes> = LazyLock::new(|| {
    let letter = |place: u32| b'a' + u8::try_from(place * place / 7 % 4_091 % 26).unwrap();
    (0..4_093).map(letter).collect::<Vec<_>>().repeat(250).into()
});

impl Values {
    pub(super) fn shape(self) -> Shape {
        let (groups, keys, key_bytes, value_bytes) = match self {
            Self::Equal | Self::Records => (1, 1, 0, 1_000_000),
            Self::Distinct | Self::Old => (8, 2, 0, 500_000),
            // One put for each group fits in what may wait to be committed.
            Self::Overwritten => (4, 1, 0, 1_000_000),
            Self::Tiny => (1, 1_000, 0, 1),
            Self::LongKeys => (1, 250, 4_000, 1),
        };
        Shape { groups, keys, key_bytes, value_bytes }
    }

    /// The entries of a group, after it was overwritten `version` times.
    pub(super) fn group(self, group: usize, version: usize) -> Entries {
        let Shape { keys, key_bytes, value_bytes, .. } = self.shape();
        let entry = |number| {
            let key = match self {
                Self::Tiny => format!("k/{group}/{}", two_digits(number)),
                _ => format!("k/{group}/{number:04}"),
            };
            let start = (version * 16 + group * 2 + number) % 4_093;
            (padded(key, key_bytes).into(), LETTERS.slice(start..start + value_bytes))
        };
        (0..keys).map(entry).collect()
    }

    pub(super) fn all(self) -> Entries {
        (0..self.shape().groups).flat_map(|group| self.group(group, 0)).collect()
    }
}

/// A number below 1,024 in base 32.
fn two_digits(number: usize) -> String {
    let digit = |digit| char::from_digit(u32::try_from(digit).unwrap(), 32).unwrap();
    [number / 32, number % 32].map(digit).iter().collect()
}

/// A long text ends like a folder, so that `/v1/usage` lists it.
pub(super) fn padded(text: String, bytes: usize) -> String {
    match bytes.checked_sub(text.len() + 2) {
        Some(missing) => text + &"-".repeat(missing) + "/x",
        None => text,
    }
}

/// The name of a role or a user.
pub(super) fn long_name(number: usize) -> String {
    padded(format!("{number:04}"), 250)
}

/// The key of a permission.
pub(super) fn permitted(number: usize) -> Bytes {
    padded(format!("{number:04}"), 3_000).into()
}

pub(super) fn token(number: u8) -> Token {
    let prefixes = (0..Token::PREFIXES).map(|prefix| long_name(prefix).into()).collect();
    Token {
        name: format!("t{number:03}"),
        grant: Grant { role: Role::Reader, prefixes },
        ends_at: 0,
    }
}

/// A swap that fails, and returns the key's entry.
pub(super) fn failing_swap(key: Bytes) -> Op {
    Op::CompareAndSwap(CompareAndSwap { key, expect: Expect::Absent, value: Some("v".into()) })
}

pub(super) struct Store {
    pub(super) cluster: Cluster,
    pub(super) client: Client,
    pub(super) number: u64,
    /// The revision that has the values, if they are old; otherwise 0.
    pub(super) revision: u64,
    /// The session whose first request was a failing swap, among the records; otherwise 0.
    pub(super) session: u64,
}

impl Store {
    pub(super) async fn start(values: Values, nodes: u64) -> Self {
        allow_open_files(1_024).unwrap();
        let history = match values {
            Values::Overwritten => format!("history_bytes = {SHORT_HISTORY}\n"),
            Values::Old => format!("history_bytes = {}\n", 24 * MIB),
            _ => String::new(),
        };
        // A checkpoint takes memory of its own. Only overwritten values need them, to trim the log.
        let entries = if values == Values::Overwritten { 100_000 } else { 100_000_000 };
        let more = format!(
            "{history}{STEADY}snapshot_entries = {entries}\n[runtime]\nmemory_bytes = {MEMORY}\n\
             [session]\nttl_ms = 3_600_000\n"
        );
        let cluster = Setup::new(quorate(), nodes).more(&more).count_heap().start();
        cluster.leader().await;
        let client = cluster.client().await;
        let number = async || Some(client.status().await.ok()?.store).filter(|it| *it != 0);
        let number = wait_for("the store id", TIMEOUT, number).await;
        let mut store = Self { cluster, client, number, revision: 0, session: 0 };
        store.fill(values).await;
        match values {
            Values::Old => store.move_to_files().await,
            Values::Records => store.add_records().await,
            _ => {}
        }
        store
    }

    /// Makes calls, several at a time.
    async fn call_all(&self, ops: impl IntoIterator<Item = Op>, at_once: usize) {
        let call = async |op| drop(self.client.call(op, None).await.unwrap());
        stream::iter(ops).for_each_concurrent(at_once, call).await;
    }

    async fn fill(&self, values: Values) {
        let lease = if values == Values::LongKeys { LEASE } else { 0 };
        self.call_all([grant(LEASE)], 1).await;
        let put = |(key, value)| Op::Put(Put { key, value, lease, return_previous: false });
        // Watches and elections need the few large values in order.
        let at_once = if values.shape().keys > 2 { 100 } else { 1 };
        self.call_all(values.all().into_iter().map(put), at_once).await;
    }

    /// Overwrites the values, and restarts the nodes once the old ones are in files.
    async fn move_to_files(&mut self) {
        self.revision = self.client.get("none").await.unwrap().revision;
        let (entries, Shape { value_bytes, .. }) = (Values::Old.all(), Values::Old.shape());
        for (key, _) in &entries {
            self.client.put(key.clone(), "new").await.unwrap();
        }
        for id in self.cluster.ids() {
            let are_in_files = async || {
                self.call_all([grant(0)], 1).await;
                let words = ["snapshot", "--endpoints", self.cluster.endpoint(id)];
                self.cluster.quorate(&words);
                let files = fs::read_dir(self.cluster.data_dir(id).join("state/values")).ok()?;
                let bytes: u64 =
                    files.flatten().flat_map(|it| it.metadata()).map(|it| it.len()).sum();
                (bytes >= (entries.len() * value_bytes) as u64).then_some(())
            };
            wait_for("values in files", TIMEOUT, are_in_files).await;
        }
        for id in self.cluster.ids() {
            self.cluster.stop(id);
            self.cluster.start_node(id);
            self.cluster.settled().await;
        }
        self.cluster.leader().await;
    }

    async fn add_records(&mut self) {
        self.call_all((LEASE + 1..=LEASES).map(grant), 500).await;
        let create = |it| Op::Access(AccessOp::Create { token: token(it), hash: [it; 32] });
        self.call_all((0..TOKENS).map(create), 100).await;
        let action = || QueueAction::Put { value: Bytes::new(), delay_ms: 0 };
        self.call_all(
            (0..NAMES).map(|it| QueueOp { queue: long_name(it), action: action() }.into()),
            100,
        )
        .await;
        let leader = self.cluster.leader().await;
        let node = Grpc::at(self.cluster.endpoint(leader)).await;
        let names = || (0..NAMES).map(long_name);
        change_access(&node, "RoleAdd", names().map(|name| AuthRoleAddRequest { name })).await;
        let options = Some(UserAddOptions { no_password: true });
        let user =
            |name| AuthUserAddRequest { name, options: options.clone(), ..Default::default() };
        change_access(&node, "UserAdd", names().map(user)).await;
        let membership = |role| AuthUserGrantRoleRequest { user: long_name(0), role };
        change_access(&node, "UserGrantRole", names().map(membership)).await;
        let permission = |number| AuthRoleGrantPermissionRequest {
            name: long_name(0),
            perm: Some(Permission { key: permitted(number), ..Default::default() }),
        };
        change_access(&node, "RoleGrantPermission", (0..NAMES).map(permission)).await;
        let (mut socket, session) = Socket::in_session(self.cluster.endpoint(leader), None).await;
        socket.ask(1, failing_swap(Values::Records.all().remove(0).0)).await.unwrap();
        self.session = session;
    }
}

fn grant(lease: u64) -> Op {
    Op::Lease(LeaseOp::Grant { lease, ttl_ms: 3_600_000 })
}

async fn change_access(node: &Grpc, method: &str, requests: impl Iterator<Item = impl Message>) {
    let path = format!("/etcdserverpb.Auth/{method}");
    for request in requests {
        node.start(&path, &request).only::<()>().await.unwrap();
    }
}
