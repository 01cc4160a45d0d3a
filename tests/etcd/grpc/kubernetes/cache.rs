//! kube-apiserver's watch cache, which here checks every event.

use std::collections::BTreeMap;

use bytes::Bytes;
use prost::Message;
use quorate_etcd::messages::{
    Event, EventType, KeyValue, WatchCreateRequest, WatchProgressRequest, WatchRequest,
    WatchResponse,
};

use super::{Changes, END, PREFIX};
use crate::etcd::grpc::client::{Call, Grpc, WATCH, framed};

#[derive(Default)]
pub(super) struct Cache {
    pub(super) revision: i64,
    pub(super) objects: BTreeMap<Bytes, KeyValue>,
    pub(super) changes: Changes,
    /// The objects after each change.
    past: BTreeMap<i64, Vec<KeyValue>>,
}

impl Cache {
    /// Starts a watch from the revision that the cache has reached.
    pub(super) async fn watch(&self, node: &Grpc) -> Call {
        let create = WatchCreateRequest {
            key: PREFIX.into(),
            range_end: END.into(),
            start_revision: self.revision + 1,
            prev_kv: true,
            progress_notify: true,
            ..Default::default()
        };
        let request = WatchRequest { create_request: Some(create), ..Default::default() };
        let mut stream = node.open(WATCH).sending(framed(&request.encode_to_vec()), false);
        assert!(stream.next::<WatchResponse>().await.unwrap().created);
        stream
    }

    /// Asks for progress until a report says that the cache has everything up to `revision`.
    pub(super) async fn catch_up(&mut self, mut stream: Call, revision: i64) -> Call {
        let progress =
            WatchRequest { progress_request: Some(WatchProgressRequest {}), ..Default::default() };
        while self.revision < revision {
            stream = stream.sending(framed(&progress.encode_to_vec()), false);
            while self.receive(&mut stream).await != -1 {}
        }
        stream
    }

    /// Applies the next response, and returns its watch id.
    async fn receive(&mut self, stream: &mut Call) -> i64 {
        let response: WatchResponse = stream.next().await.unwrap();
        assert!(!response.canceled, "{response:?}");
        if response.events.is_empty() {
            self.revision = self.revision.max(response.header.unwrap().revision);
        }
        response.events.into_iter().for_each(|event| self.apply(event));
        response.watch_id
    }

    pub(super) fn at(&self, revision: i64) -> &[KeyValue] {
        self.past.range(..=revision).next_back().map_or(&[], |(_, objects)| objects)
    }

    fn apply(&mut self, event: Event) {
        let entry = event.kv.unwrap();
        assert!(entry.mod_revision > self.revision, "a late or repeated event: {entry:?}");
        assert_eq!(self.objects.remove(&entry.key), event.prev_kv);
        self.revision = entry.mod_revision;
        let previous = event.prev_kv.map_or(0, |previous| previous.mod_revision);
        self.changes.insert(self.revision, (entry.key.clone(), previous, entry.value.clone()));
        if event.r#type == EventType::Put as i32 {
            self.objects.insert(entry.key.clone(), entry);
        }
        self.past.insert(self.revision, self.objects.values().cloned().collect());
    }
}
