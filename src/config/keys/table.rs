//! Every key outside `[[node]]`.

use super::{Change, Key, Kind, MOST_THREADS, Unset};

const fn int(default: u64, min: u64, max: u64, unit: &'static str) -> Kind {
    Kind::Integer { default, min, max, unit }
}

const fn key(name: &'static str, kind: Kind, doc: &'static str) -> Key {
    Key { name, kind, doc, change: Change::Restart, must_agree: false, unset: Unset::Default }
}

impl Key {
    const fn agreed(self) -> Self {
        Self { must_agree: true, ..self }
    }

    const fn changes(self, change: Change) -> Self {
        Self { change, ..self }
    }

    const fn if_unset(self, unset: Unset) -> Self {
        Self { unset, ..self }
    }
}

const KIB: u64 = 1 << 10;
const MIB: u64 = 1 << 20;
const GIB: u64 = 1 << 30;

/// All keys outside `[[node]]`, in the order of the shipped file.
pub const KEYS: &[Key] = &[
    key(
        "cluster.name",
        Kind::Text { optional: false },
        "1 to 64 characters from a-z, 0-9 and -. Nodes with different cluster names refuse each other.",
    )
    .changes(Change::Never),
    key(
        "cluster.secret_file",
        Kind::Text { optional: true },
        "A file, readable only by its owner, with a secret of at least 32 bytes that all nodes share. Nodes use it to authenticate each other. A node whose peer address other machines can reach needs this, TLS or cluster.open.",
    )
    .changes(Change::WithoutRestart),
    key(
        "cluster.other_secret_file",
        Kind::Text { optional: true },
        "A second secret that this node accepts from other nodes, while the secret is being changed. Nodes read both files again every second.",
    )
    .changes(Change::WithoutRestart),
    key(
        "cluster.open",
        Kind::Bool(false),
        "Whether other machines get in without credentials: as clients while the cluster requires no tokens, and as nodes if it has neither TLS nor a secret. Anyone who can reach such a cluster can read and write everything.",
    )
    .agreed()
    .if_unset(Unset::Means("closed, and config check warns if that could lock programs out")),
    key(
        "cluster.first_token_file",
        Kind::File(""),
        "A file with the first admin token, or with its hash as sha256:HEX. The node then serves nobody until tokens are required. If tokens are not yet required when the node starts, it creates this token unless the store has an admin, creates the token in join.token beside this configuration, and requires tokens.",
    ),
    key(
        "cluster.join",
        Kind::List,
        "Client addresses (host:port) of a running cluster. A node with an empty data directory joins that cluster instead of bootstrapping a new one. The node takes part once you add it with `quorate member add`.",
    )
    .changes(Change::WithoutRestart),
    key(
        "cluster.peers",
        Kind::List,
        "Other initial members of the cluster that have no [[node]] in this file, each as \"ID=HOST:PORT\" with its peer address. Each member then announces its client address when it starts, and needs etcd.name.",
    )
    .changes(Change::WithoutRestart),
    key(
        "cluster.join_listed",
        Kind::Bool(false),
        "Whether an empty node joins the other [[node]]s if they already run a cluster, as with cluster.join. Otherwise the node exits if that cluster does not expect it. Either way, bootstrapping a new cluster needs all listed nodes.",
    )
    .changes(Change::WithoutRestart),
    key(
        "raft.heartbeat_ms",
        int(100, 10, 5_000, "milliseconds"),
        "The interval between the leader's heartbeats. A shorter one detects a dead leader sooner, but costs more messages.",
    )
    .agreed(),
    key(
        "raft.election_timeout_ms",
        int(500, 30, 50_000, "milliseconds"),
        "A follower starts an election after hearing no leader for a random time between one and two times this value. Must be at least three heartbeats. The default tolerates a loaded machine's pauses, and fails over in about a second.",
    )
    .agreed(),
    key(
        "raft.snapshot_entries",
        int(100_000, 1_000, u64::MAX, "entries"),
        "A node writes a checkpoint and trims its log after this many new entries or after raft.snapshot_bytes, whichever comes first. Entries that are slow to apply count as several, and an idle node writes a checkpoint sooner. After a slow checkpoint, the node waits 19 times as long as that checkpoint took before it writes the next, unless three to five times this many entries build up. Lower values shorten restarts but cost more disk work. Higher values let a follower be away longer without needing a snapshot.",
    ),
    key(
        "raft.snapshot_bytes",
        int(64 * MIB, MIB, u64::MAX, "bytes"),
        "A node writes a checkpoint and trims its log after this many bytes of new entries or after raft.snapshot_entries, whichever comes first. Also limits the total size of raft.trailing_entries.",
    )
    .if_unset(Unset::FitsMemory),
    key(
        "raft.trailing_entries",
        int(10_000, 0, u64::MAX, "entries"),
        "How many entries each node keeps on disk although a checkpoint covers them, so that a briefly absent follower needs no snapshot. Limited to raft.snapshot_bytes in total.",
    ),
    key(
        "raft.memory_bytes",
        int(16 * MIB, MIB, u64::MAX, "bytes"),
        "The most bytes of applied entries kept in memory: the newest thousand entries, and those that a member still needs. The leader reads older entries from its disk.",
    )
    .if_unset(Unset::FitsMemory),
    key(
        "raft.catch_up_bytes",
        int(4_096 * MIB, 0, u64::MAX, "bytes"),
        "The most bytes of already checkpointed entries that each node keeps on disk for a member that is receiving a snapshot or catching up. Without them, that member would need another snapshot. For an unreachable member the limit is twice raft.snapshot_bytes, and none are kept if disk space is low.",
    ),
    key(
        "raft.promote_learners",
        Kind::Bool(true),
        "Whether a learner is promoted to voter automatically once it has been at most 1,000 entries behind for 5 s.",
    )
    .agreed(),
    key(
        "raft.lease_reads",
        Kind::Bool(false),
        "Whether the leader answers reads with consistency \"lease\" on its own while it holds a read lease, which is a quorum's recent promise not to elect another leader. This saves a round trip, but assumes that clocks run at about the same speed. Leave it off if virtual machines can be paused, because their clocks may stop.",
    )
    .agreed(),
    key(
        "raft.lease_margin_percent",
        int(20, 10, 50, "percent"),
        "How much shorter the read lease is than the election timeout. This is the difference in clock speed that lease reads tolerate.",
    )
    .agreed(),
    key(
        "raft.step_aside",
        Kind::Bool(true),
        "Whether a leader in trouble hands leadership over to a healthier voter. Trouble means little disk space, a slow disk, or files that would prevent a restart.",
    ),
    key(
        "raft.transfer_on_stop_ms",
        int(2_000, 0, 60_000, "milliseconds"),
        "How long a stopping leader tries to transfer leadership, so that clients need not wait for an election. 0 disables the transfer.",
    ),
    key(
        "raft.batch_entries",
        int(1_024, 1, 65_536, "entries"),
        "The most entries in one message to a follower.",
    ),
    key(
        "raft.batch_bytes",
        int(MIB, 4 * KIB, 64 * MIB, "bytes"),
        "The most bytes in one message to a follower. A larger entry is sent in a message of its own.",
    ),
    key(
        "raft.inflight_batches",
        int(64, 1, 4_096, "batches"),
        "How many messages with entries may be in flight to a follower.",
    ),
    key(
        "raft.inflight_bytes",
        int(8 * MIB, 64 * KIB, GIB, "bytes"),
        "How many bytes of entries may be in flight to a follower.",
    )
    .if_unset(Unset::FitsMemory),
    key(
        "raft.uncommitted_bytes",
        int(16 * MIB, 64 * KIB, GIB, "bytes"),
        "How many bytes of entries may wait to be stored by a quorum, and how many may wait to be applied. Further writes are refused as `overloaded`, and are not executed.",
    )
    .if_unset(Unset::FitsMemory),
    key(
        "raft.apply_bytes",
        int(256 * KIB, 64 * KIB, GIB, "bytes"),
        "How many bytes of committed entries the state machine may be given at a time. 256 KiB of small entries take two or three milliseconds. The limit also holds while a long log is replayed.",
    ),
    key(
        "storage.log",
        Kind::Choice(&["segments", "sled"]),
        "The storage engine for the log: Quorate's own segment files, which are faster, or sled. Can be changed only on an empty node.",
    ),
    key(
        "storage.segment_bytes",
        int(64 * MIB, MIB, GIB, "bytes"),
        "The approximate size at which the log starts a new file.",
    ),
    key(
        "storage.preallocate_bytes",
        int(MIB, 64 * KIB, 64 * MIB, "bytes"),
        "The log's files grow by this much at a time, so that most syncs change no metadata.",
    ),
    key(
        "storage.sled_cache_bytes",
        int(8 * MIB, MIB, 64 * GIB, "bytes"),
        "How much memory sled, which keeps the checkpoints, may use for its cache.",
    )
    .if_unset(Unset::FitsMemory),
    key(
        "storage.min_free_bytes",
        int(256 * MIB, 0, u64::MAX, "bytes"),
        "A leader with less free disk space than this refuses writes as `overloaded`. Reads continue, and writes resume once free space is up to an eighth above this value. Leave enough disk space for accepted writes that are not stored yet (raft.uncommitted_bytes), plus twice a checkpoint's changes. Few free inodes have the same effect. With 0, writes are never refused and a full disk stops the node.",
    ),
    key(
        "storage.allow_tmpfs",
        Kind::Bool(false),
        "Whether the data directory may be in memory (tmpfs or ramfs), where a reboot erases all writes. The directory's files take memory that the node does not count, so lower runtime.memory_bytes by the size of that file system. Trials and etcd's flags do not need this.",
    ),
    key(
        "storage.quota_bytes",
        int(0, 0, u64::MAX, "bytes"),
        "At this size the store refuses writes that add data, apart from small overwrites, until it is below the quota again. Each key counts its length, its value and 448 bytes; leases, sessions and tokens count too. The lowest quota among the members applies. With 0, a node's quota is half of runtime.memory_bytes, less 48 MiB.",
    ),
    key(
        "storage.history_bytes",
        int(64 * MIB, 0, 64 * GIB, "bytes"),
        "How many bytes of recent changes the store keeps, whatever their age. The leader's setting applies to every node. Within this history, keys can be read at old revisions, and a watch can resume on any node. If this key is set, the history has this size and may take this much memory; only a large delete may exceed it. 0 disables the history and watches.",
    )
    .agreed()
    .if_unset(Unset::Means("storage.history_ms applies")),
    key(
        "storage.history_ms",
        int(900_000, 0, 86_400_000, "milliseconds"),
        "Unless storage.history_bytes is set, changes are kept for this long, as far as memory and disk allow; status and doctor warn if the history is shorter. The latest large delete may also use the free part of the quota for this long. Kubernetes needs ten minutes.",
    )
    .agreed(),
    key(
        "limits.key_bytes",
        int(4_096, 1, super::LONGEST_KEY_BYTES, "bytes"),
        "The longest key. With etcd.name, the default is 64 KiB, as far as limits.request_bytes allows.",
    )
    .agreed(),
    key(
        "limits.value_bytes",
        int(1_536 * KIB, 1, 64 * MIB, "bytes"),
        "The longest value, including the result of an append. The effective limit stays 128 KiB below this key's maximum, so that a value fits into a message. The default shrinks, down to 1 MiB, if limits.request_bytes is too small for such a value.",
    )
    .agreed(),
    key(
        "limits.request_bytes",
        int(2 * MIB, 64 * KIB, 256 * MIB, "bytes"),
        "The longest request. Must be at least limits.key_bytes + limits.value_bytes + 64 KiB. Followers wait for their leader at least 1 ms per 16 KiB of this limit, even if raft.election_timeout_ms is shorter.",
    )
    .agreed(),
    key(
        "limits.window",
        int(1_024, 1, 65_536, "requests"),
        "How many requests of a connection may be unanswered, and how many replies a session keeps for retries.",
    )
    .agreed(),
    key(
        "limits.sessions",
        int(10_000, 1, 1_000_000, "sessions"),
        "The most sessions in the cluster. Further sessions are refused as `overloaded`.",
    )
    .agreed(),
    key(
        "limits.connections",
        int(100_000, 1, 1_000_000, "connections"),
        "The most client connections to a node, by any protocol. Any value is lowered to what the limit on open files allows. Requests on further connections get status 503.",
    )
    .if_unset(Unset::FitsMemory),
    key(
        "limits.connections_per_address",
        int(1_000_000, 1, 1_000_000, "connections"),
        "The most websockets from one address. Forked workers, and all clients behind a proxy, share an address.",
    )
    .if_unset(Unset::Means("only limits.connections applies")),
    key(
        "limits.arriving_bytes",
        int(256 * MIB, MIB, 64 * GIB, "bytes"),
        "The most bytes of partly received websocket messages, over all connections. Beyond this, a connection that starts a message of more than 64 KiB is closed with code 1013. The limit always allows four requests. A limit of the same size applies to large HTTP and gRPC requests; further ones wait for their turn.",
    )
    .if_unset(Unset::FitsMemory),
    key(
        "limits.reply_bytes",
        int(8 * MIB, 64 * KIB, GIB, "bytes"),
        "How many bytes the unsent replies of a websocket may hold before the node stops reading its requests.",
    )
    .if_unset(Unset::FitsMemory),
    key(
        "limits.batch",
        int(512, 1, 65_536, "messages"),
        "The most messages that Raft and the log each take from their mailbox before they act on \
         them. Larger values than 512 act like 512.",
    ),
    key(
        "limits.peer_queue_bytes",
        int(64 * MIB, MIB, GIB, "bytes"),
        "How many bytes may be queued for another node before the connection is closed and reopened.",
    ),
    key(
        "limits.http_requests",
        int(1_024, 1, 65_536, "requests"),
        "How many requests by HTTP and gRPC are executed at a time. One connection gets at most half. Further ones wait for their turn: by gRPC until their deadline, and by HTTP for 5 s, after which they get status 503.",
    )
    .if_unset(Unset::FitsMemory),
    key(
        "limits.range_page_entries",
        int(1_000, 1, 1_000_000, "entries"),
        "The most entries in the reply to a `range`. The reply says whether more follow.",
    ),
    key(
        "limits.range_page_bytes",
        int(MIB, 4 * KIB, 64 * MIB, "bytes"),
        "The most bytes of keys and values in one page of a list or range. A page has at least one entry, however long.",
    ),
    key(
        "limits.txn_ops",
        int(128, 1, 65_536, "operations"),
        "The most comparisons or operations in each list of a transaction, including nested ones. Each also takes up to 48 bytes of limits.request_bytes, beyond its key and value.",
    )
    .agreed(),
    key(
        "limits.watches",
        int(1_000_000, 1, 10_000_000, "watches"),
        "The most watches on a node, including clients that wait for a lock or an item. Further watches are refused as `overloaded`, and the client tries another node. Further waits fail.",
    )
    .if_unset(Unset::FitsMemory),
    key(
        "limits.watches_per_session",
        int(128, 1, 100_000, "watches"),
        "The most watches on one connection.",
    )
    .agreed(),
    key(
        "limits.watch_lag_events",
        int(1_000, 1, 1_000_000, "replies"),
        "How many replies with events may be queued for a slow connection. Beyond this the node stops queueing. Once the client has read half of them, it gets the rest from the history (storage.history_bytes).",
    ),
    key(
        "limits.watch_lag_bytes",
        int(4 * MIB, 64 * KIB, GIB, "bytes"),
        "Like limits.watch_lag_events, but in bytes.",
    ),
    key(
        "session.ttl_ms",
        int(60_000, 300, 86_400_000, "milliseconds"),
        "How long a session lasts without hearing from its client. Must be at least ten election timeouts, so that sessions survive a failover.",
    )
    .agreed(),
    key(
        "tls.mode",
        Kind::Choice(&["off", "accept", "require"]),
        "Whether client and peer connections are encrypted. With accept, a node serves both TLS and plain connections, and uses TLS to other nodes if it can. This gives no protection, and is for moving a running cluster to TLS. With require, a node serves only TLS. Create the certificates with `quorate certs init`.",
    )
    .agreed(),
    key(
        "tls.ca",
        Kind::File("certs/ca.pem"),
        "The certificates of the trusted CAs. All TLS paths are relative to this file, with {id} replaced by the node's id. The files are reloaded when they change.",
    ),
    key(
        "tls.client_cert",
        Kind::File("certs/node-{id}/client.pem"),
        "The certificate that a node presents to clients. It must name the hosts that clients connect to.",
    ),
    key(
        "tls.client_key",
        Kind::File("certs/node-{id}/client.key"),
        "The private key of tls.client_cert.",
    ),
    key(
        "tls.peer_cert",
        Kind::File("certs/node-{id}/peer.pem"),
        "The certificate that a node presents to other nodes. It names the node and its cluster.",
    ),
    key(
        "tls.peer_key",
        Kind::File("certs/node-{id}/peer.key"),
        "The private key of tls.peer_cert.",
    ),
    key(
        "tls.peer_identity",
        Kind::Choice(&["member", "host"]),
        "What a peer's certificate must name. With host, the host of its peer address is enough, as in certificates made for etcd. Any certificate of tls.ca for that host can then act as that member.",
    )
    .agreed(),
    key(
        "tls.client_certificates",
        Kind::Bool(false),
        "Whether clients must present a certificate signed by a CA in tls.ca. Create one with `quorate certs client NAME`.",
    )
    .agreed(),
    key(
        "tls.certificate_logins",
        Kind::Bool(false),
        "Whether the common name of a client's certificate stands for a user or a token in etcd's API. Anybody who can get a certificate with an admin's name from a CA in tls.ca is then an admin.",
    )
    .agreed(),
    key(
        "tls.connections",
        Kind::Choice(&["all", "clients", "peers"]),
        "The connections that tls.mode applies to. The others are not encrypted.",
    )
    .agreed(),
    key(
        "tls.peer_ca",
        Kind::File(""),
        "The CAs of the nodes' peer certificates, if they are not those of tls.ca.",
    ),
    key(
        "tls.client_crl",
        Kind::File(""),
        "Revocation lists in PEM or DER. New connections of clients with these serial numbers are refused.",
    ),
    key("tls.peer_crl", Kind::File(""), "Like tls.client_crl, but for other nodes."),
    key(
        "tls.client_hosts",
        Kind::List,
        "If any are listed, a client's certificate must be valid for one of these hosts.",
    )
    .agreed(),
    key("tls.peer_hosts", Kind::List, "Like tls.client_hosts, but for other nodes."),
    key(
        "tls.peer_names",
        Kind::List,
        "If any are listed, another node's certificate must have one of these common names.",
    ),
    key(
        "tls.versions",
        Kind::Choice(&["all", "1.2", "1.3"]),
        "The versions of TLS that the node speaks.",
    ),
    key(
        "tls.cipher_suites",
        Kind::List,
        "If any are listed, only these suites of TLS 1.2 are used, by IANA's names. Quorate has those with ECDHE and GCM or ChaCha20.",
    ),
    key(
        "jwt.keys",
        Kind::Text { optional: true },
        "A file with the public keys of a service whose JWTs are accepted in place of tokens: a JWK set, or PEM with keys or certificates. The path is relative to this file, with {id} replaced by the node's id. The file is reloaded when it changes. Each further issuer has a section [jwt.NAME] with the same keys. Give all nodes the same sections.",
    ),
    key(
        "jwt.issuer",
        Kind::Text { optional: true },
        "What a JWT's `iss` must be. Required with jwt.keys, unless all rules in jwt.names are for SPIFFE IDs.",
    )
    .agreed(),
    key(
        "jwt.audience",
        Kind::Text { optional: true },
        "What a JWT's `aud` must be or contain. Required with jwt.keys. Choose a text that no other service or cluster accepts.",
    )
    .agreed(),
    key(
        "jwt.claim",
        Kind::Text { optional: true },
        "The claim that holds a JWT's subject, in place of `sub`. Choose a claim that the JWT's holder cannot change. An address that the issuer marks as unverified is refused.",
    )
    .agreed(),
    key(
        "jwt.names",
        Kind::List,
        "Rules such as \"system:serviceaccount:*=k8s:*\". The first rule that matches a JWT's subject names the token or user whose rights the JWT gets, and other subjects are refused. A subject may end with *, and a * in the name stands for the same text. Only a name without * can be that of an admin. Required with jwt.keys.",
    )
    .agreed(),
    key(
        "jwt.rsa_algorithm",
        Kind::Choice(&["RS256", "RS384", "RS512", "PS256", "PS384", "PS512"]),
        "The algorithm of RSA keys that have no `alg`, such as those in PEM. Each key is used with only one algorithm.",
    )
    .agreed(),
    key(
        "jwt.format",
        Kind::Choice(&["standard", "etcd"]),
        "With etcd, JWTs are those of etcd's --auth-token: the claim `username` names one of etcd's users, and jwt.issuer, jwt.audience and jwt.names may be left out. The keys must then sign for nothing else.",
    )
    .agreed(),
    key(
        "listen.clients",
        Kind::List,
        "Further addresses (host:port) on which a node serves clients. One that begins with http:// has no TLS and asks for no certificate, whatever tls.mode is.",
    ),
    key(
        "listen.http",
        Kind::List,
        "Like listen.clients, but only for health checks, metrics and etcd's JSON calls.",
    ),
    key("listen.peers", Kind::List, "Further addresses on which a node serves other nodes."),
    key(
        "listen.probes",
        Kind::List,
        "Further addresses like metrics.address. One that begins with https:// has the clients' TLS.",
    ),
    key(
        "http.enabled",
        Kind::Bool(true),
        "Whether /v1/kv and /v1/queues serve keys over plain HTTP. /healthz, /readyz, /metrics, /v1/status and the routes that the command line needs answer in any case.",
    )
    .agreed(),
    key(
        "http.ui",
        Kind::Bool(true),
        "Whether the node serves the web UI at /ui/. If the cluster requires tokens, so does the web UI.",
    ),
    key(
        "http.allowed_hosts",
        Kind::List,
        "Host names that clients may use for this node, in addition to loopback names and IP addresses. Protects against DNS rebinding by other web sites.",
    ),
    key(
        "http.only_hosts",
        Kind::List,
        "If set, an HTTP request without TLS must name one of these hosts, even if it uses a loopback name or an IP address. This does not apply to gRPC, /healthz, and the paths under /v1/ other than /v1/kv.",
    ),
    key(
        "http.allowed_origins",
        Kind::List,
        "Origins, such as \"https://ui.example\", whose web pages may call this node, in addition to the node's own origin.",
    ),
    key(
        "etcd.enabled",
        Kind::Bool(true),
        "Whether the node serves etcd's version 3 API on its client address, whatever http.enabled says.",
    )
    .agreed(),
    key(
        "etcd.json",
        Kind::Bool(true),
        "Whether etcd's API is served as JSON under /v3, in addition to gRPC.",
    )
    .agreed(),
    key(
        "etcd.check_peer_source",
        Kind::Bool(true),
        "With etcd.name and tls.peer_identity = \"host\": whether a joining or unknown peer must connect from an address that its certificate names. Turn it off behind NAT.",
    ),
    key(
        "etcd.version",
        Kind::Version("3.6.6"),
        "The version that the node reports to etcd's clients. Some clients choose features by this version.",
    ),
    key(
        "etcd.name",
        Kind::Text { optional: true },
        "This node's name in etcd's list of members, in place of n1, n2 and so on. A node with a name also announces its client address at each start.",
    ),
    key(
        "etcd.passwords",
        Kind::Bool(true),
        "Whether users may log in with their passwords. If not, they need a JWT or a certificate.",
    )
    .agreed(),
    key(
        "etcd.login_ttl_ms",
        int(0, 0, 31_536_000_000, "milliseconds"),
        "How long a user's login lasts; 0 for no limit.",
    )
    .agreed(),
    key(
        "etcd.login_idle_ms",
        int(0, 0, 31_536_000_000, "milliseconds"),
        "How long a user's login lasts at a node without a call there; 0 for no limit. etcd's flags set it to 300 s.",
    )
    .agreed(),
    key(
        "etcd.progress_ms",
        int(5_000, 100, 86_400_000, "milliseconds"),
        "The interval of a watch's progress_notify. It is far shorter than etcd's ten minutes, so that a client that reconnects is still within the history.",
    ),
    key(
        "etcd.streams",
        int(0, 0, u32::MAX as u64, "streams"),
        "The most calls and streams that one gRPC connection may have open. With 0, only the limits on requests and watches apply.",
    ),
    key(
        "runtime.memory_bytes",
        int(0, 0, u64::MAX, "bytes"),
        "How much memory the node may use. The default quota follows from it, and below 16 GiB the defaults of several limits shrink. With 0, the node uses the limit of its cgroup, or else the machine's memory. Set it if the node shares that memory with other programs. An embedded node takes a quarter of that memory, and at most 2 GiB.",
    ),
    key(
        "runtime.threads",
        int(0, 0, MOST_THREADS, "threads"),
        "How many threads serve clients. With 0, one less than the cores that the process may use, and at least one. Raft and the state machine always have their own.",
    ),
    key(
        "runtime.stop_delay_ms",
        int(0, 0, 60_000, "milliseconds"),
        "How long a stopping node goes on serving while /readyz fails. Set it to the time that a load balancer needs to notice.",
    ),
    key(
        "log.level",
        Kind::Choice(&["info", "error", "warn", "debug", "trace"]),
        "How much a node logs. RUST_LOG overrides this, and can set levels per module.",
    )
    .changes(Change::WithoutRestart),
    key(
        "log.format",
        Kind::Choice(&["text", "json"]),
        "With json, a node logs one object a line, for log collectors.",
    )
    .changes(Change::WithoutRestart),
    key(
        "log.slow_sync_ms",
        int(100, 1, 60_000, "milliseconds"),
        "Disk syncs of the Raft log that take longer than this are logged. If five syncs in a row are this slow and together take two seconds or more, the node reports a slow disk.",
    ),
    key(
        "metrics.enabled",
        Kind::Bool(true),
        "Whether the node serves GET /metrics on its client address.",
    ),
    key(
        "metrics.address",
        Kind::Text { optional: true },
        "A further IP address and port, such as \"0.0.0.0:7301\", for probes and /metrics alone. It has no TLS, and asks for no certificate or token.",
    ),
];
