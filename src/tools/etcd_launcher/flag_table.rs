//! Every flag of etcd 3.4 to 3.7, and how Quorate treats it. The manual's table is made from this.
//!
//! A flag that protects something is translated or refused, never ignored.

use super::flag_support::Support::{self, Ignored, Refused, Translated};
use super::flag_support::Value::{self, Number, Switch, Text, Time};

/// Flags that are treated the same way, with the explanation.
pub(super) type Group = (Support, &'static str, &'static [(&'static str, Value)]);

pub(super) const GROUPS: &[Group] = &[
    (Translated, "`etcd.name`", &[("name", Text)]),
    (Translated, "the node's `data_dir`", &[("data-dir", Text)]),
    (Translated, "the node's `client`, and `listen.clients`", &[("listen-client-urls", Text)]),
    (Translated, "`listen.http`", &[("listen-client-http-urls", Text)]),
    (Translated, "`etcd.json` and `http.enabled`", &[("enable-grpc-gateway", Switch)]),
    (
        Translated,
        "with a plain `listen.http`, JSON is served only if this certificate (by default the \
         server's) would pass as a client's",
        &[("client-cert-file", Text), ("client-key-file", Text)],
    ),
    (Translated, "the node's `peer`, and `listen.peers`", &[("listen-peer-urls", Text)]),
    (Translated, "`listen.probes`", &[("listen-metrics-urls", Text)]),
    (
        Translated,
        "`client_advertise`, `peer_advertise`: the first URL that is not loopback",
        &[("advertise-client-urls", Text), ("initial-advertise-peer-urls", Text)],
    ),
    (Translated, "`cluster.peers`; read only at the first start", &[("initial-cluster", Text)]),
    (
        Translated,
        "`cluster.name`; read only at the first start",
        &[("initial-cluster-token", Text)],
    ),
    (Translated, "`existing` joins the cluster", &[("initial-cluster-state", Text)]),
    (Translated, "the member becomes a cluster of its own, once", &[("force-new-cluster", Switch)]),
    (
        Translated,
        "where etcd's log is read in a takeover. Quorate's log is in the data directory",
        &[("wal-dir", Text)],
    ),
    (Translated, "the other flags are read from it", &[("config-file", Text)]),
    (
        Translated,
        "`raft.heartbeat_ms`, `raft.election_timeout_ms`",
        &[("heartbeat-interval", Number), ("election-timeout", Number)],
    ),
    (
        Translated,
        "`raft.snapshot_entries` (at least 1,000), `raft.trailing_entries`",
        &[("snapshot-count", Number), ("snapshot-catchup-entries", Number)],
    ),
    (Translated, "`storage.quota_bytes`", &[("quota-backend-bytes", Number)]),
    (
        Translated,
        "`limits.value_bytes` and `limits.request_bytes`",
        &[("max-request-bytes", Number)],
    ),
    (Translated, "`limits.txn_ops`", &[("max-txn-ops", Number)]),
    (Translated, "`etcd.streams`", &[("max-concurrent-streams", Number)]),
    (
        Translated,
        "`storage.history_ms`, up to a day. A number of revisions is ignored",
        &[("auto-compaction-mode", Text), ("auto-compaction-retention", Text)],
    ),
    (Translated, "`etcd.progress_ms`", &[("watch-progress-notify-interval", Time)]),
    (Translated, "`tls.client_cert`, `tls.client_key`", &[("cert-file", Text), ("key-file", Text)]),
    (Translated, "`tls.ca` and `tls.client_certificates`", &[("trusted-ca-file", Text)]),
    (
        Translated,
        "`tls.certificate_logins`; it needs `--trusted-ca-file`",
        &[("client-cert-auth", Switch)],
    ),
    (
        Translated,
        "`tls.client_crl`, `tls.client_hosts`",
        &[("client-crl-file", Text), ("client-cert-allowed-hostname", Text)],
    ),
    (
        Translated,
        "`tls.peer_cert`, `tls.peer_key`, `tls.peer_ca`. Without a CA, those of the system or of \
         `SSL_CERT_FILE` are trusted, with a warning",
        &[("peer-cert-file", Text), ("peer-key-file", Text), ("peer-trusted-ca-file", Text)],
    ),
    (
        Translated,
        "peers always present their certificates; it needs `--peer-trusted-ca-file`",
        &[("peer-client-cert-auth", Switch)],
    ),
    (
        Translated,
        "`tls.peer_crl`, `tls.peer_names`, `tls.peer_hosts`",
        &[
            ("peer-crl-file", Text),
            ("peer-cert-allowed-cn", Text),
            ("peer-cert-allowed-hostname", Text),
        ],
    ),
    (
        Translated,
        "new certificates at each start. They encrypt, but do not prove identity",
        &[("auto-tls", Switch), ("peer-auto-tls", Switch), ("self-signed-cert-validity", Number)],
    ),
    (
        Translated,
        "`tls.versions`, `tls.cipher_suites`",
        &[("tls-min-version", Text), ("tls-max-version", Text), ("cipher-suites", Text)],
    ),
    (
        Translated,
        "`etcd.check_peer_source = false`",
        &[("peer-skip-client-san-verification", Switch)],
    ),
    (Translated, "`http.allowed_origins`; `*` allows no further ones", &[("cors", Text)]),
    (Translated, "`http.only_hosts`; with `*`, `http.allowed_hosts`", &[("host-whitelist", Text)]),
    (
        Translated,
        "`log.level`, `log.format`",
        &[("log-level", Text), ("debug", Switch), ("log-format", Text)],
    ),
    (
        Translated,
        "nodes always compare their states, when they connect and then every two seconds",
        &[
            ("initial-corrupt-check", Switch),
            ("corrupt-check-time", Time),
            ("compact-hash-check-enabled", Switch),
            ("compact-hash-check-time", Time),
        ],
    ),
    (
        Translated,
        "a change that would lose the quorum is always refused",
        &[("strict-reconfig-check", Switch)],
    ),
    (
        Translated,
        "unknown gates are refused; the others change nothing",
        &[("feature-gates", Text)],
    ),
    (
        Translated,
        "with `jwt`, `pub-key` is `jwt.keys`, and `ttl` is `etcd.login_ttl_ms`. Without `priv-key`, `etcd.passwords` is off",
        &[("auth-token", Text)],
    ),
    (
        Translated,
        "`etcd.login_idle_ms`; 300 s by default, as in etcd",
        &[("auth-token-ttl", Number)],
    ),
    (
        Translated,
        "passwords are hashed with Argon2id, and with bcrypt at cost 10. A higher cost is refused",
        &[("bcrypt-cost", Number)],
    ),
    (
        Translated,
        "print this table, the versions, or the equivalent config.toml",
        &[("help", Switch), ("h", Switch), ("version", Switch), ("print-config", Switch)],
    ),
    (
        Translated,
        "instead of starting, check whether a takeover would work, and whether clients with the \
         listed certificate files would get in. etcd can keep running",
        &[("check-takeover", Switch), ("check-clients", Text)],
    ),
    (
        Refused,
        "a node has one peer certificate for both directions: `--peer-cert-file` must allow both",
        &[("peer-client-cert-file", Text), ("peer-client-key-file", Text)],
    ),
    (
        Translated,
        "as in etcd, a member with data does not read it. A first start is refused: list the members \
         in `--initial-cluster`",
        &[("discovery", Text), ("discovery-srv", Text), ("discovery-endpoints", Text)],
    ),
    (Refused, "version 2 of the API is not served", &[("enable-v2v3", Text), ("proxy", Text)]),
    (
        Ignored,
        "members are not discovered",
        &[
            ("discovery-fallback", Text),
            ("discovery-proxy", Text),
            ("discovery-srv-name", Text),
            ("discovery-token", Text),
            ("discovery-cacert", Text),
            ("discovery-cert", Text),
            ("discovery-key", Text),
            ("discovery-user", Text),
            ("discovery-password", Text),
            ("discovery-dial-timeout", Time),
            ("discovery-request-timeout", Time),
            ("discovery-keepalive-time", Time),
            ("discovery-keepalive-timeout", Time),
            ("discovery-insecure-transport", Switch),
            ("discovery-insecure-skip-tls-verify", Switch),
        ],
    ),
    (
        Ignored,
        "version 2 of the API is not served",
        &[
            ("enable-v2", Switch),
            ("v2-deprecation", Text),
            ("proxy-dial-timeout", Number),
            ("proxy-failure-wait", Number),
            ("proxy-read-timeout", Number),
            ("proxy-refresh-interval", Number),
            ("proxy-write-timeout", Number),
        ],
    ),
    (
        Ignored,
        "the log is in the data directory, and is always synced",
        &[("max-wals", Number), ("max-snapshots", Number), ("unsafe-no-fsync", Switch)],
    ),
    (
        Ignored,
        "there is no bbolt file to tune, compact or defragment",
        &[
            ("backend-batch-interval", Time),
            ("backend-batch-limit", Number),
            ("backend-bbolt-freelist-type", Text),
            ("bootstrap-defrag-threshold-megabytes", Number),
            ("compaction-batch-limit", Number),
            ("compaction-sleep-interval", Time),
            ("memory-mlock", Switch),
            ("stop-grpc-service-on-defrag", Switch),
            ("txn-mode-write-with-shared-buffer", Switch),
        ],
    ),
    (
        Ignored,
        "leases keep their remaining time across elections",
        &[("enable-lease-checkpoint", Switch), ("enable-lease-checkpoint-persist", Switch)],
    ),
    (
        Ignored,
        "pre-vote is always on, and any number of learners may join",
        &[
            ("pre-vote", Switch),
            ("initial-election-tick-advance", Switch),
            ("max-learners", Number),
            ("wait-cluster-ready-timeout", Time),
            ("downgrade-check-time", Time),
        ],
    ),
    (
        Ignored,
        "the files of etcd 3.4 to 3.7 are taken over without it",
        &[("next-cluster-version-compatible", Switch)],
    ),
    (
        Ignored,
        "connections have Quorate's own pings, timeouts and socket options",
        &[
            ("grpc-keepalive-interval", Time),
            ("grpc-keepalive-min-time", Time),
            ("grpc-keepalive-timeout", Time),
            ("raft-read-timeout", Time),
            ("raft-write-timeout", Time),
            ("socket-reuse-address", Switch),
            ("socket-reuse-port", Switch),
            ("set-member-localaddr", Switch),
        ],
    ),
    (
        Ignored,
        "the node logs to standard error, with its own messages",
        &[
            ("logger", Text),
            ("log-output", Text),
            ("log-outputs", Text),
            ("log-package-levels", Text),
            ("enable-log-rotation", Switch),
            ("log-rotation-config-json", Text),
            ("warning-apply-duration", Time),
            ("warning-unary-request-duration", Time),
        ],
    ),
    (
        Ignored,
        "there is one set of metrics, and no profiler or tracing",
        &[
            ("metrics", Text),
            ("enable-pprof", Switch),
            ("enable-distributed-tracing", Switch),
            ("distributed-tracing-address", Text),
            ("distributed-tracing-instance-id", Text),
            ("distributed-tracing-sampling-rate", Number),
            ("distributed-tracing-service-name", Text),
        ],
    ),
    (
        Ignored,
        "etcd ignores it too",
        &[
            ("cluster-active-size", Text),
            ("cluster-remove-delay", Text),
            ("cluster-sync-interval", Text),
            ("config", Text),
            ("force", Switch),
            ("max-result-buffer", Text),
            ("max-retry-attempts", Text),
            ("peer-heartbeat-interval", Text),
            ("peer-election-timeout", Text),
            ("retry-interval", Text),
            ("snapshot", Switch),
            ("v", Switch),
            ("vv", Switch),
        ],
    ),
];
