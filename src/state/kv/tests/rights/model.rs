//! The rights of tokens and of etcd's users, as `docs/operate/tokens.md` and `jwt.md` state them.

use bytes::Bytes;
use quorate_protocol::wire::client::rights::ResourceKind;
use quorate_protocol::wire::client::{
    AccessOp, Delete, DeleteRange, Expiring, Grant, KeyRange, LeaseOp, Op, Put, QueueAction,
    QueueOp, Queues, Role, Transaction, Wait, WatchOp, Watched,
};

/// One `--prefix`, `--queue`, `--lock` or `--election` of a token.
#[derive(Clone, Debug, PartialEq)]
pub(super) enum Scope {
    Prefix(Bytes),
    Only(ResourceKind, String),
}

#[derive(Clone, Debug)]
pub(super) struct Holder {
    pub(super) role: Role,
    pub(super) scopes: Vec<Scope>,
}

#[derive(Debug)]
pub(super) enum Caller {
    Token(Holder),
    /// The ranges that a user may read, and those that it may write.
    User(Vec<KeyRange>, Vec<KeyRange>),
}

/// The first key after all that have this prefix.
pub(super) fn after(prefix: &[u8]) -> Option<Bytes> {
    match prefix.split_last()? {
        (0xff, rest) => after(rest),
        (last, rest) => Some([rest, &[last + 1]].concat().into()),
    }
}

fn end(keys: &KeyRange) -> Option<Bytes> {
    match keys {
        KeyRange::Prefix(prefix) => after(prefix),
        KeyRange::Between { end, .. } => Some(end.clone()).filter(|it| !it.is_empty()),
    }
}

pub(super) fn contains(keys: &KeyRange, key: &[u8]) -> bool {
    match keys {
        KeyRange::Prefix(prefix) => key.starts_with(prefix),
        KeyRange::Between { start, end } => start <= key && (end.is_empty() || end > key),
    }
}

pub(super) fn single(key: &[u8]) -> KeyRange {
    KeyRange::between(key.to_vec(), [key, b"\0"].concat())
}

pub(super) fn includes(role: Role, other: Role) -> bool {
    use Role::{Admin, Backup, Monitor, Operator, Reader, Writer};
    let below: &[Role] = match role {
        Monitor => &[],
        Reader => &[Monitor],
        Backup | Writer => &[Monitor, Reader],
        Operator => &[Monitor, Reader, Backup, Writer],
        Admin => &[Monitor, Reader, Backup, Writer, Operator],
        _ => panic!("the model lacks the role {role:?}"),
    };
    role == other || below.contains(&other)
}

fn is_number(text: &str, digits: usize) -> bool {
    text.len() == digits && text.chars().all(|it| it.is_ascii_digit())
}

/// Whether a key is the counter of a queue, or belongs to one of its items.
fn is_of_queue(queue: &str, key: &[u8], with_newer_keys: bool) -> bool {
    let key = String::from_utf8_lossy(key);
    let Some(rest) = key.strip_prefix(&format!("queue/{queue}")) else { return false };
    let is_time = |it: &str| is_number(it, 15) && it != "000000000000000";
    match rest.split('/').collect::<Vec<_>>()[..] {
        [""] => true,
        ["", item] | ["", item, "taker"] => is_number(item, 19),
        ["", item, part] if with_newer_keys && is_number(item, 19) => {
            ["note", "origin"].contains(&part) || part.strip_prefix("due-").is_some_and(is_time)
        }
        _ => false,
    }
}

impl Scope {
    pub(super) fn stored(&self) -> Bytes {
        match self {
            Self::Prefix(prefix) => prefix.clone(),
            Self::Only(kind, name) => kind.only(name).unwrap(),
        }
    }

    /// What all its keys begin with.
    pub(super) fn start(&self) -> Bytes {
        match self {
            Self::Prefix(prefix) => prefix.clone(),
            Self::Only(ResourceKind::Queue, name) => format!("queue/{name}").into(),
            Self::Only(kind, name) => format!("{}/{name}/", kind.as_str()).into(),
        }
    }

    fn queues(&self) -> Vec<String> {
        let Self::Only(ResourceKind::Queue, name) = self else { return vec![] };
        vec![name.clone(), format!("{name}/dead")]
    }

    /// The newer keys of a queue are notes, origins and delayed items.
    pub(super) fn has_key(&self, key: &[u8], with_newer_keys: bool) -> bool {
        let Some(rest) = key.strip_prefix(&self.start()[..]) else { return false };
        match self {
            Self::Prefix(_) => true,
            Self::Only(ResourceKind::Queue, _) => {
                self.queues().iter().any(|it| is_of_queue(it, key, with_newer_keys))
            }
            Self::Only(..) => {
                let is_hex = rest.iter().all(|it| b"0123456789abcdef".contains(it));
                is_hex && !rest.is_empty() && rest.len() <= 16
            }
        }
    }

    fn has_range(&self, keys: &KeyRange) -> bool {
        self.has_key(keys.start(), true)
            && match self {
                Self::Prefix(prefix) => after(prefix).is_none_or(|next| !contains(keys, &next)),
                Self::Only(..) => *keys == single(keys.start()),
            }
    }

    /// The ranges that its clients list.
    pub(super) fn listings(&self) -> Vec<KeyRange> {
        let items = |it| KeyRange::between(format!("queue/{it}/0"), format!("queue/{it}/:"));
        match self {
            Self::Prefix(_) => vec![],
            Self::Only(ResourceKind::Queue, _) => self.queues().iter().map(items).collect(),
            Self::Only(..) => vec![KeyRange::Prefix(self.start())],
        }
    }

    /// Whether a range is a listing, or what is left of one after a page from either end.
    pub(super) fn is_listed_by(&self, keys: &KeyRange) -> bool {
        self.listings().iter().any(|whole| {
            let is_within =
                keys.start() >= whole.start() && end(keys).is_some() && end(keys) <= end(whole);
            is_within && (keys.start() == whole.start() || end(keys) == end(whole))
        })
    }
}

impl Holder {
    pub(super) fn grant(&self) -> Grant {
        Grant { role: self.role, prefixes: self.scopes.iter().map(Scope::stored).collect() }
    }

    /// Whether it covers all keys, or has such a scope.
    pub(super) fn has(&self, is_enough: impl Fn(&Scope) -> bool) -> bool {
        self.role != Role::Monitor && self.scopes.is_empty() || self.scopes.iter().any(is_enough)
    }

    pub(super) fn has_range(&self, keys: &KeyRange) -> bool {
        self.has(|it| it.has_range(keys))
    }

    /// Whether it may create, change and revoke the other token.
    pub(super) fn manages(&self, other: &Self) -> bool {
        let covers = |wanted: &Scope| {
            self.has(|own| match own {
                Scope::Prefix(prefix) => wanted.start().starts_with(prefix),
                Scope::Only(..) => own == wanted,
            })
        };
        let is_too_wide = other.scopes.is_empty() && !self.scopes.is_empty();
        self.role == Role::Admin && !is_too_wide && other.scopes.iter().all(covers)
    }
}

impl Caller {
    fn is(&self, role: Role) -> bool {
        match self {
            Self::Token(holder) => includes(holder.role, role),
            Self::User(..) => includes(Role::Writer, role),
        }
    }

    /// `role` is `Reader` to read these keys, and `Writer` to write them.
    fn may(&self, role: Role, keys: &KeyRange) -> bool {
        match self {
            Self::Token(holder) => {
                let is_listing = role == Role::Reader && holder.has(|it| it.is_listed_by(keys));
                self.is(role) && (holder.has_range(keys) || is_listing)
            }
            Self::User(readable, writable) => {
                let own = if role == Role::Reader { readable } else { writable };
                // A gap would begin at the range's start, or where a permitted range ends.
                let ends = own.iter().filter_map(end).filter(|it| contains(keys, it));
                ends.chain([keys.start().clone()]).all(|key| self.may_use(role, &key))
            }
        }
    }

    pub(super) fn may_use(&self, role: Role, key: &[u8]) -> bool {
        match self {
            Self::Token(holder) => self.is(role) && holder.has(|it| it.has_key(key, true)),
            Self::User(readable, writable) => {
                let own = if role == Role::Reader { readable } else { writable };
                own.iter().any(|it| contains(it, key))
            }
        }
    }

    fn writes(&self, key: &[u8], also_reads: bool) -> bool {
        self.may_use(Role::Writer, key) && (!also_reads || self.may_use(Role::Reader, key))
    }

    fn uses_queue(&self, role: Role, name: &str) -> bool {
        let folder = KeyRange::prefix(format!("queue/{name}/"));
        let is_named = |scope: &Scope| scope.queues().iter().any(|it| it == name);
        matches!(self, Self::Token(holder) if self.is(role) && holder.has(is_named))
            || self.may(Role::Reader, &folder) && self.may(role, &folder)
    }

    fn may_change_queue(&self, QueueOp { queue, action }: &QueueOp) -> bool {
        let gets_an_item = match action {
            QueueAction::Put { .. } => Some(queue.clone()),
            QueueAction::Take { retries, .. } | QueueAction::GiveBack { retries, .. } => {
                let dead = retries.dead.clone().unwrap_or_else(|| format!("{queue}/dead"));
                retries.max_attempts.and(Some(dead))
            }
            QueueAction::Retry { to, .. } => to.clone(),
            QueueAction::Acknowledge { .. } | QueueAction::Remove { .. } => None,
        };
        self.uses_queue(Role::Writer, queue)
            && gets_an_item.is_none_or(|it| {
                self.uses_queue(Role::Writer, &it)
                    && self.writes(format!("queue/{it}").as_bytes(), false)
            })
    }

    /// Whether a node admits this operation.
    pub(super) fn may_run(&self, op: &Op) -> bool {
        use Role::{Admin, Operator, Reader, Writer};
        let has_all_keys = || self.may(Writer, &KeyRange::all());
        match op {
            Op::Hello(_) | Op::Ping | Op::Bye | Op::Status | Op::Members => true,
            Op::Watch(WatchOp::End(_)) => true,
            Op::Get(get) => self.may_use(Reader, &get.key),
            Op::Ttl { key } => self.may_use(Reader, key),
            Op::Range(range) => self.may(Reader, &range.keys),
            Op::Watch(WatchOp::Begin(begin)) => match begin.watch.keys.clone() {
                Watched::Key(key) => self.may_use(Reader, &key),
                Watched::Prefix(prefix) => self.may(Reader, &KeyRange::Prefix(prefix)),
                Watched::Range { start, end } => self.may(Reader, &KeyRange::between(start, end)),
            },
            Op::Watch(WatchOp::Wait(Wait::Turn { place, .. })) => {
                let last = place.rsplit(|it| *it == b'/').next().unwrap();
                self.may(Reader, &KeyRange::Prefix(place.slice(..place.len() - last.len())))
            }
            Op::Watch(WatchOp::Wait(Wait::Item { queue })) | Op::Queues(Queues::Named(queue)) => {
                self.uses_queue(Reader, queue)
            }
            Op::QueueItems(asked) => self.uses_queue(Reader, &asked.queue),
            Op::Queues(Queues::Page { prefix, .. }) => {
                self.may(Reader, &KeyRange::prefix(format!("queue/{prefix}")))
            }
            Op::Put(Put { key, return_previous, .. })
            | Op::Expiring { write: Expiring::Put(Put { key, return_previous, .. }), .. }
            | Op::Delete(Delete { key, return_previous }) => self.writes(key, *return_previous),
            Op::Append(append) => self.writes(&append.key, false),
            Op::Touch { key, .. } => self.writes(key, false),
            Op::CompareAndSwap(it) | Op::Expiring { write: Expiring::CompareAndSwap(it), .. } => {
                self.writes(&it.key, true)
            }
            Op::Increment(it) | Op::Expiring { write: Expiring::Increment(it), .. } => {
                self.writes(&it.key, true)
            }
            Op::DeleteRange(DeleteRange { keys, return_previous }) => {
                self.may(Writer, keys) && (!return_previous || self.may(Reader, keys))
            }
            Op::Queue(op) => self.may_change_queue(op),
            Op::Transaction(Transaction { compare, success, failure }) => {
                compare.iter().all(|it| self.may_use(Reader, &it.key))
                    && success.iter().chain(failure).all(|it| self.may_run(it))
            }
            Op::Lease(LeaseOp::Info(_)) => self.is(Reader),
            Op::Lease(LeaseOp::List(_)) => self.may(Reader, &KeyRange::all()),
            Op::Lease(LeaseOp::Grant { .. } | LeaseOp::KeepAlive(_))
            | Op::Lease(LeaseOp::Revoke(_) | LeaseOp::EndWhenEmpty(_))
            | Op::Resolve { .. } => self.is(Writer),
            Op::Compact { .. } | Op::Admin(_) => self.is(Operator) && has_all_keys(),
            Op::Access(AccessOp::Set(_)) => self.is(Admin) && has_all_keys(),
            Op::Access(AccessOp::Create { .. } | AccessOp::Revoke(_))
            | Op::Access(AccessOp::Grant { .. } | AccessOp::Rotate { .. })
            | Op::Tokens => self.is(Admin),
        }
    }
}
