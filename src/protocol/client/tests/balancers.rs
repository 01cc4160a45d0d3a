//! Tests of a client that was given a load balancer, and learns addresses that drop its packets.

use super::*;
use crate::wire::client::Relay;

const BALANCER: &str = "balancer:1";

fn behind_a_balancer() -> Rig {
    let mut rig = Rig::new(|config| {
        config.endpoints = vec![BALANCER.to_owned()];
        config.relay = Some(Relay::Near);
    });
    rig.greet(9, 1);
    rig.session.route.learn_members([A, B, C].map(str::to_owned).iter());
    rig
}

/// The times at which the latest race dials the balancer.
fn attempts(rig: &Rig) -> Vec<u128> {
    let own = rig.others.iter().filter(|(address, _)| address == BALANCER);
    own.map(|(_, at)| at.as_millis()).collect()
}

fn fail_until_a_learned_address_is_preferred(rig: &mut Rig) {
    loop {
        rig.clear();
        rig.lose();
        while rig.connects.is_empty() {
            rig.after(10);
        }
        if rig.connects != [BALANCER] {
            return;
        }
    }
}

#[test]
fn an_address_that_has_never_answered_delays_no_listed_one() {
    let mut rig = behind_a_balancer();
    rig.session.dialing.missed(BALANCER);
    fail_until_a_learned_address_is_preferred(&mut rig);
    assert_eq!(attempts(&rig), [100, 200, 400, 800, 1_300, 1_800]);
}

#[test]
fn a_distant_learned_node_gets_its_turn_beside_a_listed_one_that_cannot_serve() {
    let mut rig = behind_a_balancer();
    for _ in 0..40 {
        fail_until_a_learned_address_is_preferred(&mut rig);
        if attempts(&rig).iter().all(|at| *at >= 500) {
            return;
        }
        rig.session.connected_to(rig.now, BALANCER);
        rig.run();
        rig.refuse(0, ErrorCode::NoLeader);
    }
    panic!("the listed node wins every race");
}
