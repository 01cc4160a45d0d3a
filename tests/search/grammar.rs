//! Every call of every protocol, with its fields, and the checks that none is missing.
//!
//! A rule is a list of fields, each written as `name=type`, or as `name` if its type has that name.
//!
//! * `a|b` is one of two fields. `a?` is there in half of the cases, and `a~` seldom. `a!` is a flag.
//! * A type is a rule of [`PARTS`], a list `[type]`, one of the words or numbers `x/y/z`, or a simple type
//!   of `Builder::term`.
//! * Protobuf numbers the fields in order, except that `a@7` has the number 7.
//! * `*` marks a stream of requests.

use quorate_protocol::wire::client::Op;

type Rules = &'static [(&'static str, &'static str)];

const NATIVE: Rules = &[
    ("ping", ""),
    ("hello", "session=number? token=name? client=name? signs!"),
    ("bye", ""),
    ("put", "key value return_previous! lease|ttl_ms=time~"),
    ("append", "key value"),
    ("get", "key consistency~ min_revision=revision~ max_age_ms=number~ revision~"),
    ("delete", "key return_previous!"),
    ("compare_and_swap", "key expect=Expected value ttl_ms=time~"),
    ("increment", "key by=number? ttl_ms=time~"),
    ("touch", "key ttl_ms=time?"),
    ("ttl", "key"),
    ("queue_put", "queue=a/b value delay_ms=time~"),
    ("queue_take", "queue=a/b ttl_ms=time~ retry_delay_ms=time~ max_attempts=1/2?"),
    ("queue_acknowledge", "queue=a/b number=1/2/3 fence=revision"),
    (
        "queue_give_back",
        "queue=a/b number=1/2/3 fence=revision error=name? untried! max_attempts=1/2~",
    ),
    ("queue_retry", "queue=a/b number=1/2/3 to=name?"),
    ("queue_remove", "queue=a/b number=1/2/3 force!"),
    ("queues", "queue=name|prefix=name? after=name~"),
    ("queue_items", "queue=a/b state=ready/taken/delayed~ after=number~ limit? values!"),
    ("range", "prefix|start=key limit? reverse! keys_only! count_only! consistency~ revision~"),
    ("delete_range", "prefix|start=key return_previous!"),
    ("transaction", "compare=[OnValue]|compare=[OnNumber]? success=[Step] failure=[Step]~"),
    ("lease_grant", "ttl_ms=time lease?"),
    ("lease_keep_alive", "lease"),
    ("lease_revoke", "lease"),
    ("lease_end_when_empty", "lease"),
    ("lease_info", "lease"),
    ("leases", "after=number~"),
    ("resolve", "session=number id=number"),
    ("compact", "revision"),
    ("status", ""),
    ("members", ""),
    ("add_member", "id=number peer=address client=address standby!"),
    ("promote_member", "id=number force!"),
    ("remove_member", "id=number force!"),
    ("move_member", "id=number peer=address? client=address?"),
    ("transfer_leadership", "to=number?"),
    ("snapshot", ""),
    ("tokens", ""),
    ("token_create", "name hash role=reader/writer/admin prefixes=[prefix]? ends_at=number~"),
    ("token_revoke", "name"),
    ("token_grant", "name role=reader/writer/admin? prefixes=[prefix]?"),
    ("token_rotate", "name hash old_ends_at=number~ ends_at=number~"),
    ("access", "mode=off/accept/require"),
    (
        "watch",
        "prefix|key|start=key from_revision=revision? filters=[put/delete]~ return_previous! \
         omit_long_previous! progress_ms=time~ shared_progress!",
    ),
    ("wait", "queue=name"),
    ("wait", "place=key fence=revision slots=number~"),
    ("unwatch", "watch=number"),
];

// An exhaustive match on `Op` yields these names, so an operation without a rule does not compile.
const _: () = {
    let mut op = 0;
    while op < Op::NAMES.len() {
        let mut rule = 0;
        while !NATIVE[rule].0.eq_ignore_ascii_case(Op::NAMES[op]) {
            rule += 1;
            assert!(rule < NATIVE.len(), "give the new operation a rule in `NATIVE`");
        }
        op += 1;
    }
};

/// The requests of etcd's API. Each row names the methods that take it, if need be with their service.
const ETCD: Rules = &[
    (
        "Range RangeStream",
        "key range_end=end? limit~ revision~ sort_order=0/1/2~ sort_target=0/1/2/3/4~ serializable! \
         keys_only! count_only! min_mod_revision=revision~ max_mod_revision=revision~ \
         min_create_revision=revision~ max_create_revision=revision~",
    ),
    ("Put", "key value? lease~ prev_kv! ignore_value! ignore_lease!"),
    ("DeleteRange", "key range_end=end? prev_kv!"),
    ("Txn", "compare=[Compare]? success=[Request] failure=[Request]~"),
    ("Compact", "revision physical!"),
    ("LeaseGrant", "TTL=time ID=lease?"),
    ("LeaseRevoke", "ID=lease"),
    ("LeaseTimeToLive", "ID=lease keys!"),
    ("LeaseKeepAlive", "ID=lease *"),
    ("Health/Watch Check", "service=name?"),
    ("Watch", "create_request=Create|cancel_request=Cancel|progress_request=Status *"),
    ("Lock", "name=key lease"),
    ("Unlock", "key"),
    ("Campaign", "name=key lease value"),
    ("Proclaim", "leader=LeaderKey value"),
    ("Leader Observe", "name=prefix"),
    ("Resign", "leader=LeaderKey"),
    ("MemberList", "linearizable!"),
    ("MemberAdd", "peerURLs=[url] isLearner!"),
    ("MemberUpdate", "ID=number peerURLs=[url]"),
    ("MemberRemove MemberPromote Renew Close", "ID=number"),
    ("MoveLeader", "targetID=number"),
    ("Alarm", "action=0/1/2 memberID=number? alarm=0/1/2"),
    ("HashKV", "revision?"),
    ("Authenticate UserChangePassword", "name password=name"),
    ("UserAdd", "name password=name? options=UserOptions?"),
    ("UserGet UserDelete RoleAdd", "name"),
    ("RoleGet RoleDelete", "role=name"),
    ("UserGrantRole", "user=name role=name"),
    ("UserRevokeRole", "name role=name"),
    ("RoleGrantPermission", "name perm=Permission"),
    ("RoleRevokePermission", "role=name key range_end=end?"),
    ("Step", "op=value"),
    ("LeaseLeases Status Hash Downgrade Defragment Snapshot Report Open", ""),
    ("AuthStatus AuthEnable AuthDisable UserList RoleList", ""),
];

/// A field fills the path's `{..}`, is the body, or else is a parameter.
const HTTP: Rules = &[
    ("GET /v1/kv/{key}", "key consistency~ min_revision=revision~ max_age_ms=number~ revision~"),
    ("PUT /v1/kv/{key}", "key body=value if_mod_revision=revision~ lease|ttl_ms=time~"),
    ("POST /v1/kv/{key}", "key op=append/increment body=value? by=number~"),
    ("GET /v1/kv/{key}", "key op=ttl/ttl"),
    ("POST /v1/kv/{key}", "key op=touch/touch ttl_ms=time?"),
    ("GET /v1/queues", "prefix=name? after=name~"),
    ("GET /v1/queues/{key}", "key=name op=items/items? after=number~ limit~"),
    ("POST /v1/queues/{key}", "key=name op=put/put body=value delay_ms=time~"),
    ("POST /v1/queues/{key}", "key=name op=take/take ttl_ms=time? max_attempts=number~ dead=name~"),
    (
        "POST /v1/queues/{key}",
        "key=name op=acknowledge/give_back/extend number=number fence=revision",
    ),
    ("POST /v1/queues/{key}", "key=name op=retry/remove number=number"),
    ("DELETE /v1/kv/{key}", "key if_mod_revision=revision~"),
    ("GET /v1/kv", "prefix? after=key~ limit? revision~ consistency~"),
    ("POST /v1/session", ""),
    ("DELETE /v1/session/{key}", "key=number"),
    ("GET /v1/usage", "prefix? depth=limit? limit?"),
    ("GET /v1/leases", "owner=name after=number~ limit?"),
    ("GET /v1/locks", "prefix? limit?"),
    ("GET /v1/history", "key before=revision~ limit?"),
    (
        "GET /v1/changes",
        "prefix|key since=revision~ until=revision~ by=name~ previous_of=name~ values=true/true? limit?",
    ),
    ("GET /v1/revision", "time_ms=number"),
    ("GET /v1/folder", "prefix"),
    ("DELETE /v1/folder", "prefix revision? force=true/false?"),
    ("GET /v1/quotas", ""),
    ("PUT /v1/quotas", "prefix=key bytes=number"),
    ("DELETE /v1/quotas", "prefix"),
    ("GET /v1/backup", "consistency~ base_of=number~"),
    ("GET /v1/log", "store after=revision"),
    ("PUT /v1/archives", "store id=number name index=number revision lag_ms=time trouble=name~"),
    ("DELETE /v1/archives", "name"),
    ("GET /v1/events", "since_ms=number?"),
    ("PUT /v1/events/rollback", "prefix text=name"),
    ("GET /v1/holders", "lease?"),
    ("PUT /v1/members/force", "id=number peer=address client=address"),
    ("GET /v1/top", "sort=name~"),
    ("POST /v1/top/close", "client=name"),
    ("GET /v1/status /v1/time /metrics /version /health /healthz /leaderz /voterz", ""),
    ("GET /livez /livez/{key} /readyz /readyz/{key}", "key=name?"),
    ("GET / /ui /ui/live /ui/held /ui/rights", ""),
    ("GET /ui/film", "term=number?"),
    ("POST /ui/operate /ui/do", "body=value"),
];

/// What the calls' fields consist of. A call of [`NATIVE`] or [`ETCD`] is such a part too.
const PARTS: Rules = &[
    ("Expected", "value|mod_revision=revision"),
    ("OnValue", "key target=value/value op==/!=/</> value"),
    (
        "OnNumber",
        "key target=version/create_revision/mod_revision/lease/number op==/!=/</> value=number",
    ),
    (
        "Step",
        "get|put|append|delete|increment|range|delete_range|transaction|touch|queue_put|\
         queue_take|queue_retry|queue_remove",
    ),
    (
        "Compare",
        "result=0/1/2/3 target=0/1/2/3/4 key \
         version=number|create_revision=revision|mod_revision=revision|value|lease? range_end@64=end~",
    ),
    (
        "Request",
        "request_range=Range|request_put=Put|request_delete_range=DeleteRange|request_txn=Txn",
    ),
    (
        "Create",
        "key range_end=end? start_revision=revision? progress_notify! filters=[0/1]~ prev_kv! \
         watch_id=number~ fragment!",
    ),
    ("Cancel", "watch_id=number"),
    ("LeaderKey", "name=prefix key rev=revision lease"),
    ("UserOptions", "no_password!"),
    ("Permission", "permType=0/1/2 key range_end=end?"),
];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Protocol {
    Native,
    Grpc,
    /// etcd's calls in JSON.
    Json,
    /// Quorate's own paths, with this method.
    Http(&'static str),
}

#[derive(Clone, Copy)]
pub(crate) struct Call {
    pub(crate) protocol: Protocol,
    /// The operation or the path.
    pub(crate) name: &'static str,
    pub(crate) rule: &'static str,
}

/// All calls. Those of etcd's API come from the server's own table.
pub(crate) fn calls() -> Vec<Call> {
    let call = |protocol, name, rule| Call { protocol, name, rule };
    let mut all: Vec<Call> = NATIVE.iter().map(|it| call(Protocol::Native, it.0, it.1)).collect();
    let texts = Vec::from_iter(quoted(include_str!("../../src/server/etcd/methods.rs")));
    for &[json, grpc] in texts.array_windows() {
        let Some((_, name)) = grpc.rsplit_once('.').filter(|_| grpc.starts_with('/')) else {
            continue;
        };
        let rule = find(ETCD, name).or_else(|| find(ETCD, name.split_once('/')?.1));
        let rule = rule.unwrap_or_else(|| panic!("give {grpc} a rule in `ETCD`"));
        all.push(call(Protocol::Grpc, grpc, rule));
        all.extend((!json.is_empty()).then(|| call(Protocol::Json, json, rule)));
    }
    for &(route, rule) in HTTP {
        let (method, paths) = route.split_once(' ').expect("a method and its paths");
        all.extend(paths.split(' ').map(|path| call(Protocol::Http(method), path, rule)));
    }
    all
}

/// The rule of a type that has fields.
pub(crate) fn part(name: &str) -> Option<&'static str> {
    [PARTS, NATIVE, ETCD].into_iter().find_map(|rules| find(rules, name))
}

fn find(rules: Rules, name: &str) -> Option<&'static str> {
    rules.iter().find(|(names, _)| names.split(' ').any(|it| it == name)).map(|it| it.1)
}

fn quoted(code: &str) -> impl Iterator<Item = &str> {
    code.split('"').skip(1).step_by(2)
}

#[test]
fn every_method_of_etcd_and_every_route_has_a_rule() {
    let stem = |path: &str| path.split('{').next().unwrap_or_default().to_owned();
    let known: Vec<String> = calls().iter().map(|call| stem(call.name)).collect();
    let server = std::path::Path::new(env!("CARGO_MANIFEST_DIR")).join("src/server");
    let (mut open, mut routes) = (vec![server.join("http"), server.join("etcd/json/probes.rs")], 0);
    while let Some(file) = open.pop() {
        open.extend(file.read_dir().into_iter().flatten().map(|it| it.unwrap().path()));
        let code = std::fs::read_to_string(&file).unwrap_or_default();
        let is_route =
            |line: &&str| ["at(\"/", "route(\"/", "resource("].iter().any(|it| line.contains(it));
        for path in code.lines().filter(is_route).flat_map(quoted).filter(|it| it.starts_with('/'))
        {
            assert!(known.contains(&stem(path)), "give {path} a rule in `HTTP`");
            routes += 1;
        }
    }
    assert!(routes > 30, "only {routes} routes were found in the server's code");
}
