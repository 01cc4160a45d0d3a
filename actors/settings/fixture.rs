//! Settings for tests that start no node.

use std::collections::BTreeMap;

use quorate_protocol::types::{ClusterId, NodeId};
use quorate_raft as raft;

use super::{Queues, Secrets, Settings, Web};

pub(crate) fn settings(id: u64, secret: Option<&[u8]>) -> Settings {
    Settings {
        id: NodeId(id),
        cluster: "demo".into(),
        cluster_id: ClusterId(7),
        restored_history: None,
        incarnation: 100 + id,
        directory_level: 1,
        joined: false,
        version: "0".into(),
        client_address: "127.0.0.1:1".into(),
        peer_address: "127.0.0.1:2".into(),
        client_advertise: "127.0.0.1:1".into(),
        peer_advertise: "127.0.0.1:2".into(),
        transfer_on_stop: std::time::Duration::ZERO,
        dial: BTreeMap::new(),
        configured: BTreeMap::new(),
        tls: None,
        jwt: None,
        secrets: Secrets::new(secret.map(<[u8]>::to_vec), None),
        step_aside: true,
        raft: raft::Config::new(NodeId(id), 1),
        limits: quorate_protocol::wire::client::Limits::default(),
        queues: Queues::default(),
        web: Web::default(),
        metrics: true,
        client_threads: 1,
        min_free_bytes: 0,
        room: Default::default(),
        slow_sync: std::time::Duration::from_millis(100),
        close_wait: std::time::Duration::from_secs(1),
        playground: None,
        fenced_file: None,
        has_bootstrapped: false,
        former_cluster: None,
        agreed: BTreeMap::new(),
        is_on_tmpfs: false,
        process: Default::default,
    }
}
