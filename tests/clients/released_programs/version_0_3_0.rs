//! A program written against version 0.3.0, with `quorate-node` and with what is new in the client.
//! Do not change it: what fails to compile or to run here breaks programs that people have.

use quorate_node::client::{
    Append, Builder, Client, Compare, CompareAndSwap, Conflict, Consistency, Delete, DeleteRange,
    Error as ClientError, ErrorCode, Event, EventKind, Events, Expect, Failure, Get, Increment,
    KeyRange, KeyValue, Leader, LockError, MemberLevel, NodeId, Op, Pages, PeerStatus, Present,
    Put, Range, Relation, RoundTrip, StateHash, Status, Success, Successor, Target, TokenHash,
    Transaction, Txn, Watch, Watched, Welcome,
};
use quorate_node::{Config, Ended, Error, ErrorKind, Node};

use super::{SOON, advice, text};

async fn node() -> (Node, Client) {
    let node: Node = Node::start(Config::temporary().unwrap()).await.unwrap();
    node.ready().await.unwrap();
    let client: Client = node.client().await.unwrap();
    (node, client)
}

/// How a program reacts to a node that does not start. The enum is non-exhaustive.
fn remedy(error: &Error) -> &'static str {
    match error.kind() {
        ErrorKind::Config | ErrorKind::WrongData => "correct it",
        ErrorKind::AddressInUse | ErrorKind::DataInUse => "stop the other node",
        ErrorKind::Damaged | ErrorKind::Disk => "replace the disk",
        ErrorKind::Unreachable | ErrorKind::NotReady => "wait",
        ErrorKind::Ended | ErrorKind::Internal => "start again",
        _ => "read the message",
    }
}

fn reason(ended: Ended) -> String {
    match ended {
        Ended::Stopped => "stopped".to_owned(),
        Ended::Removed => "removed".to_owned(),
        Ended::Refused(why) | Ended::Disk(why) | Ended::Broken(why) => why,
        other => other.to_string(),
    }
}

#[tokio::test]
async fn a_node_inside_the_program() {
    let dir = tempfile::tempdir().unwrap();
    let config = || Config::alone(dir.path()).set("storage.min_free_bytes", 0);
    let node = Node::start(config()).await.unwrap();
    node.ready_within(SOON).await.unwrap();
    let builder: Builder = node.client_builder();
    builder.relay(false).connect().await.unwrap().put("a", "1").await.unwrap();
    assert_eq!(remedy(&Node::start(config()).await.unwrap_err()), "stop the other node");
    assert_eq!(node.stop().await, Ended::Stopped);
    assert_eq!(reason(node.ended().await), "stopped");
    assert_eq!(remedy(&node.ready().await.unwrap_err()), "start again");

    let node = Node::start(config()).await.unwrap();
    let address: &str = node.address();
    let client = Client::builder().endpoint(address).short_lived(true).connect().await.unwrap();
    assert_eq!(text(client.get("a").await.unwrap().entry).unwrap(), "1");
    node.stop().await;
    let missing: Result<Config, Error> = Config::load(dir.path().join("missing.toml"));
    assert!(missing.is_err());
    let error: Box<dyn std::error::Error + Send + Sync> = Config::parse("[").unwrap_err().into();
    assert!(!error.to_string().is_empty());
    let wrong = Node::start(Config::temporary().unwrap().node(9)).await.unwrap_err();
    assert_eq!(remedy(&wrong), "correct it");
    let _: fn() -> Builder = Builder::from_env;
    assert!(Client::builder().endpoint("127.0.0.1:1").token_file(dir.path()).start().is_err());
}

#[tokio::test]
async fn a_cluster_inside_the_program_and_its_status() {
    let mut nodes = Vec::new();
    for config in Config::temporary_cluster(3).unwrap() {
        nodes.push(Node::start(config).await.unwrap());
    }
    let client = nodes[0].client().await.unwrap();
    client.put("a", "1").await.unwrap();
    let status: Status = client.status().await.unwrap();
    let Status { cluster_id, store, state_hash: StateHash { index, hash }, .. } = status;
    let numbers: [u64; 3] = [cluster_id, store, index];
    assert!(numbers.iter().all(|number| *number > 0) && !hash.is_empty());
    assert_eq!(status.levels.len(), 3);
    assert!(
        status.levels.iter().all(|MemberLevel { id: NodeId(id), level }| *id > 0 && *level < 99)
    );
    assert!(status.round_trips.iter().all(|RoundTrip { id, .. }| id.0 != status.node));
    assert!(status.peers.iter().all(|PeerStatus { id, .. }| *id != status.node));
    assert_eq!(status.conflicts.first().map(|Conflict { id, kind }| (id, kind)), None);
    assert_eq!(status.successor.map(|Successor { id, wait_ms }| (id, wait_ms)), None);
    for node in nodes {
        node.stop().await;
    }
}

/// A program only receives these types, as parts of other types.
#[test]
fn the_fields_of_exported_types() {
    let _: fn(Welcome) -> [u64; 3] = |welcome| [welcome.session, welcome.store, welcome.next_id];
    let _: fn(Failure) -> (ErrorCode, Option<Leader>) = |failure| (failure.code, failure.leader);
    assert_eq!(size_of::<TokenHash>(), 32);
}

#[tokio::test]
async fn requests_as_struct_literals() {
    let (_node, client) = node().await;
    let key = || "a".into();
    let compare = Compare { key: key(), relation: Relation::Greater, target: Target::Version(0) };
    let delete = Delete { key: key(), return_previous: true };
    let ops = [
        Op::Put(Put { key: key(), value: "1".into(), return_previous: false, lease: 0 }),
        Op::Append(Append { key: key(), value: "0".into() }),
        Op::Increment(Increment { key: key(), by: 1 }),
        Op::CompareAndSwap(CompareAndSwap {
            key: key(),
            expect: Expect::Value("11".into()),
            value: Some("12".into()),
        }),
        Op::Get(Get {
            key: key(),
            consistency: Consistency::Stale,
            revision: 0,
            min_revision: 0,
            max_age_ms: None,
        }),
        Op::Transaction(Transaction {
            compare: vec![compare],
            success: vec![Op::Delete(delete)],
            failure: vec![],
        }),
        Op::DeleteRange(DeleteRange { keys: KeyRange::all(), return_previous: false }),
    ];
    let mut last = None;
    for op in ops {
        last = Some(client.call(op, None).await.unwrap());
    }
    assert!(matches!(last, Some(Success::DeleteRange { revision: 6, deleted: 0, .. })), "{last:?}");
}

#[tokio::test]
async fn pages_lists_and_watches() {
    let (_node, client) = node().await;
    let store = client.store();
    let first: u64 = store.put_with_ttl("a/1", "x", SOON).await.unwrap();
    assert_eq!(store.increment("a/2", 5).await.unwrap(), 5);
    let keys: Vec<KeyValue> = store.scan("a/").limit(1).keys_only().all().await.unwrap();
    assert!(keys.len() == 1 && keys[0].value.is_empty());
    let mut pages: Pages = client.pages(Range::of(KeyRange::prefix("a/"))).await.unwrap();
    assert_eq!(pages.next().await.unwrap().unwrap().len(), 2);
    assert!(pages.revision() > first && !pages.is_torn() && !pages.more());
    let watch = Watch::of(Watched::Prefix("a/".into()));
    let Present { entries, revision, mut changes, .. } =
        client.list_and_watch(watch).await.unwrap();
    assert_eq!((entries.len(), revision), (2, pages.revision()));
    store.delete("a/2").await.unwrap();
    let Event { kind, entry, previous: _ } = loop {
        let Events { revision: _, mut events } = changes.next().await.unwrap();
        if let Some(event) = events.pop() {
            break event;
        }
    };
    match kind {
        EventKind::Put => panic!("{entry:?}"),
        EventKind::Delete => assert_eq!(entry.key, "a/2"),
    }
    let error: ClientError = store.increment("a/1", 1).await.unwrap_err();
    assert!(!error.may_resolve() && advice(&error) == "correct it");
}

#[tokio::test]
async fn work_that_can_fail_under_leases_and_locks() {
    let (_node, client) = node().await;
    let lease = client.lease().await.unwrap();
    assert!(lease.put_if("claim", Expect::Absent, "me").await.unwrap());
    assert!(!lease.put_if("claim", Expect::Absent, "me").await.unwrap());
    let lock = client.lock("job");
    let done = lock.run_fallible(async |held| held.transaction(Txn::new().put("a", "1")).await);
    assert!(done.await.unwrap().succeeded);
    let election = client.election("primary");
    let failed = election.run_fallible("me", async |_| Ok(client.increment("claim", 1).await?));
    assert!(matches!(failed.await, Err(LockError::Client(_))));
    let queue = client.queue("mail");
    queue.put("1").await.unwrap();
    let taken = queue.take().await.unwrap();
    assert!(!taken.acknowledge_if(Txn::new().if_absent("a")).await.unwrap().succeeded);
    assert_eq!(queue.count().await.unwrap(), (1, 0));
}
