//! Tests that the renewal of a lease waits behind nothing.

use super::*;
use crate::wire::client::LeaseOp;

const RENEWAL: Op = Op::Lease(LeaseOp::KeepAlive(7));

#[test]
fn a_renewal_passes_a_full_queue_and_a_full_window() {
    let mut rig = Rig::greeted(|config| {
        config.window = 1;
        config.queue = 1;
    });
    rig.call(put());
    rig.call(put());
    rig.session.hold_back(true);
    rig.call(RENEWAL);
    assert_eq!(rig.sent.drain(..).map(|it| it.op).collect::<Vec<_>>(), [put(), RENEWAL]);
}

#[test]
fn a_renewal_backs_off_only_after_its_own_refusal() {
    let mut rig = Rig::greeted(|_| {});
    rig.call(put());
    rig.refuse(1, ErrorCode::Overloaded);
    rig.call(RENEWAL);
    rig.refuse(2, ErrorCode::Overloaded);
    assert_eq!(rig.ids(), [1, 2]);
    rig.after(40);
    assert_eq!(rig.ids(), [3, 1]);
}
