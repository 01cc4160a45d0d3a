//! The rights that reads and writes need, whichever protocol they come from.

use bytes::Bytes;
use quorate_protocol::wire::client::rights::{Need, Rights};
use quorate_protocol::wire::client::{AccessOp, KeyRange, Mode, Role};

use super::copy::{CopyOp, CopyStep};
use super::users::{UserChange, UserOp};
use super::{ReadOp, Step, Transaction, WriteOp};

impl ReadOp {
    /// Lists the rights that this read needs.
    #[must_use]
    pub fn needs(&self) -> Vec<Need> {
        let need = match self {
            Self::Get(get) => Need::ReadKey(get.key.clone()),
            Self::Range(range, ..) => Need::Read(range.keys.clone()),
            Self::Select(selection) => Need::Read(selection.range.keys.clone()),
            // The reply must also pass `Grant::restrict`.
            Self::Lease(..) | Self::LeaseTime(_) => Need::Role(Role::Reader),
            Self::Leases(_) => Need::Read(KeyRange::all()),
            Self::Tokens => Need::Role(Role::Admin),
        };
        vec![need]
    }

    /// Leaves out of a range the keys that a caller with these rights may list, but not see.
    pub fn confine(&mut self, rights: &Rights) {
        match self {
            Self::Range(range, _, listing) => *listing = rights.listing(&range.keys),
            Self::Select(selection) => selection.listing = rights.listing(&selection.range.keys),
            Self::Get(_)
            | Self::Lease(..)
            | Self::LeaseTime(_)
            | Self::Leases(_)
            | Self::Tokens => {}
        }
    }
}

impl WriteOp {
    /// Lists the rights that this write needs, for both branches of each transaction within it.
    #[must_use]
    pub fn needs(&self) -> Vec<Need> {
        let mut all = Vec::with_capacity(2);
        add_write(self, &mut all);
        all
    }

    /// Whether this write gives somebody access that lasts beyond `end`, in seconds since 1970.
    #[must_use]
    pub fn gives_access_beyond(&self, end: u64) -> bool {
        if let Self::Access(op) = self {
            return match &**op {
                AccessOp::Create { token, .. } => token.ends_at == 0 || token.ends_at > end,
                AccessOp::Set(mode) => *mode != Mode::Require,
                // The last two depend on the token's stored end, so the state machine checks them.
                AccessOp::Revoke(_) | AccessOp::Grant { .. } | AccessOp::Rotate { .. } => false,
            };
        }
        // Users, their passwords and their roles never expire.
        if let Self::Copy(op) = self
            && let CopyOp::Step(_, CopyStep::Finish { users, .. }) = &**op
        {
            return users.is_enabled || !users.users.is_empty() || !users.roles.is_empty();
        }
        let Self::Users(op) = self else { return false };
        op.adds()
            || matches!(
                **op,
                UserOp::Enable | UserOp::Disable | UserOp::User(_, UserChange::SetPassword(_))
            )
    }
}

fn add_write(op: &WriteOp, all: &mut Vec<Need>) {
    let mut writes = |key: &Bytes, also_reads: bool| {
        all.push(Need::WriteKey(key.clone()));
        all.extend(also_reads.then(|| Need::ReadKey(key.clone())));
    };
    match op {
        WriteOp::Put { key, return_previous, .. }
        | WriteOp::Update { key, return_previous, .. }
        | WriteOp::Delete { key, return_previous } => writes(key, *return_previous),
        WriteOp::Append { key, .. } => writes(key, false),
        WriteOp::CompareAndSwap { key, .. } | WriteOp::Increment { key, .. } => {
            writes(key, true);
        }
        WriteOp::DeleteRange { keys, return_previous } => {
            all.push(Need::Write(keys.clone()));
            all.extend(return_previous.then(|| Need::Read(keys.clone())));
        }
        WriteOp::Transaction(transaction) => add_transaction(transaction, all),
        // The token must also cover the lease's keys. That is checked later, against the state.
        WriteOp::GrantLease { .. }
        | WriteOp::RevokeLease { .. }
        | WriteOp::EndLeaseWhenEmpty { .. } => {
            all.push(Need::Role(Role::Writer));
        }
        // A compaction discards the history of all keys, and a tenant must not lift its own quota.
        WriteOp::Compact { .. } | WriteOp::SetQuota { .. } => {
            all.extend(Need::for_cluster(Role::Operator));
        }
        WriteOp::Access(op) => all.extend(op.needs()),
        WriteOp::Users(op) if op.is_rehash() => {}
        // This discards the history too.
        WriteOp::Copy(op) if matches!(**op, CopyOp::Raise(_)) => {
            all.extend(Need::for_cluster(Role::Operator));
        }
        // A user can be given rights to any key, and a copy imports users.
        WriteOp::Users(_) | WriteOp::Copy(_) => all.extend(Need::for_cluster(Role::Admin)),
    }
}

fn add_transaction(transaction: &Transaction, all: &mut Vec<Need>) {
    let Transaction { compare, success, failure, upfront } = transaction;
    all.extend(compare.iter().map(|compare| Need::ReadKey(compare.key.clone())));
    all.extend(upfront.iter().flatten().map(|compare| Need::Read(compare.keys.clone())));
    for step in success.iter().chain(failure) {
        match step {
            Step::Write(op) => add_write(op, all),
            Step::Get(key) => all.push(Need::ReadKey(key.clone())),
            Step::Scan(scan) | Step::WholeScan(scan) => all.push(Need::Read(scan.keys.clone())),
            Step::Abort(_) | Step::Require(_) | Step::LiftLimits => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_protocol::wire::client::rights::needs;
    use quorate_protocol::wire::client::{
        self, AccessOp, Append, Compare, CompareAndSwap, Delete, DeleteRange, Expect, Get,
        Increment, LeaseOp, Op, Put, Range, Relation, Target,
    };

    #[test]
    fn a_request_needs_the_same_rights_as_the_write_that_it_becomes() {
        let (key, value) = (Bytes::from("a"), Bytes::from("1"));
        let keys = KeyRange::Prefix("b".into());
        let mut ops = vec![
            Op::Append(Append { key: key.clone(), value: value.clone() }),
            Op::Increment(Increment { key: key.clone(), by: 1 }),
            Op::CompareAndSwap(CompareAndSwap {
                key: key.clone(),
                expect: Expect::Absent,
                value: None,
            }),
        ];
        for return_previous in [false, true] {
            ops.push(Op::Put(Put {
                key: key.clone(),
                value: value.clone(),
                lease: 0,
                return_previous,
            }));
            ops.push(Op::Delete(Delete { key: key.clone(), return_previous }));
            ops.push(Op::DeleteRange(DeleteRange { keys: keys.clone(), return_previous }));
        }
        let compare = vec![Compare {
            key: "c".into(),
            relation: Relation::Equal,
            target: Target::Version(0),
        }];
        let failure =
            vec![Op::Get(Get { key, ..Get::default() }), Op::Range(Range::of("d".into()))];
        ops.push(Op::Transaction(client::Transaction { compare, success: ops.clone(), failure }));
        ops.extend([Op::Lease(LeaseOp::Revoke(1)), Op::Lease(LeaseOp::EndWhenEmpty(1))]);
        ops.extend([Op::Compact { revision: 1 }, Op::Access(AccessOp::Revoke("app".into()))]);
        for op in ops {
            assert_eq!(needs(&op), WriteOp::from_op(&op).unwrap().needs(), "{op:?}");
        }
        assert_eq!(needs(&Op::Tokens), ReadOp::Tokens.needs());
        assert_eq!(needs(&Op::Lease(LeaseOp::Info(1))), ReadOp::Lease(1, true).needs());
        assert_eq!(needs(&Op::Lease(LeaseOp::List(0))), ReadOp::Leases(0).needs());
    }
}
