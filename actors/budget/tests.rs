//! Tests that a budget is shared fairly, and that every waiter gets its turn.

use std::pin::Pin;

use futures_util::FutureExt;
use quorate_protocol::types::TokenId;
use quorate_protocol::wire::client::Failure;

use super::*;

type Taking = Pin<Box<dyn Future<Output = Result<Turn, Failure>>>>;

fn owner(token: u64, connection: u64) -> Owner {
    Owner { holder: TokenId::new(token).into(), connection }
}

/// Returns the result if it is ready at once, or else the call that is still waiting.
fn ask(budget: &Budget, owner: Owner, amount: usize) -> Result<Result<Turn, Failure>, Taking> {
    let budget = budget.clone();
    let mut taking: Taking = Box::pin(async move { budget.take(owner, amount).await });
    (&mut taking).now_or_never().ok_or(taking)
}

fn all_it_gets(budget: &Budget, owner: Owner) -> Vec<Turn> {
    std::iter::from_fn(|| ask(budget, owner, 1).ok()?.ok()).collect()
}

#[test]
fn a_greedy_connection_or_token_leaves_a_part_for_the_others() {
    let budget = Budget::new(128, 1_000, "a.setting");
    let held = [1, 2, 3, 4, 5].map(|connection| all_it_gets(&budget, owner(7, connection)));
    assert_eq!(held.each_ref().map(Vec::len), [64, 32, 16, 0, 0]);
    assert_eq!(all_it_gets(&budget, owner(8, 6)).len(), 8);
}

#[test]
fn amounts_above_the_total_leave_a_part_too() {
    let budget = Budget::new(128, 1_000, "a.setting");
    let asked = [1, 2, 3, 4].map(|connection| ask(&budget, owner(0, connection), 500));
    assert_eq!(asked.each_ref().map(Result::is_ok), [true, true, true, false]);
    assert!(ask(&budget, owner(0, 5), 16).is_ok());
}

#[test]
fn waiting_connections_take_turns() {
    let budget = Budget::new(1, 1_000, "a.setting");
    let mut turn = all_it_gets(&budget, owner(0, 1));
    let wait = |connection| (connection, ask(&budget, owner(0, connection), 1).err().unwrap());
    let mut waiting = Vec::from([1, 1, 1, 2, 2, 3].map(wait));
    let mut order = Vec::new();
    while !waiting.is_empty() {
        turn.clear();
        waiting.retain_mut(|(connection, taking)| {
            let Some(taken) = taking.now_or_never() else { return true };
            order.push(*connection);
            turn.push(taken.unwrap());
            false
        });
        assert_eq!(turn.len(), 1);
    }
    assert_eq!(order, [1, 2, 3, 1, 2, 1]);
}

#[test]
fn calls_that_wait_lend_their_turns_to_connections_that_hold_none() {
    for token in [0, 7] {
        let budget = Budget::new(16, 1_000, "a.setting");
        let held: Vec<_> = (1..=8).flat_map(|it| all_it_gets(&budget, owner(token, it))).collect();
        let mut greedy = ask(&budget, owner(token, 1), 1).err().unwrap();
        let modest = ask(&budget, owner(token, 9), 1).err().unwrap();
        let lent: Vec<_> = held.iter().take(2).map(Turn::lend).collect();
        let borrowed = modest.now_or_never().unwrap().unwrap();
        assert!((&mut greedy).now_or_never().is_none());
        assert!(ask(&budget, owner(token, 9), 1).is_err(), "a connection borrows twice");
        let other = all_it_gets(&budget, owner(token, 10));
        assert_eq!(other.len(), 1);
        let third = ask(&budget, owner(token, 11), 1).err().unwrap();
        drop(borrowed);
        drop(third.now_or_never().unwrap().unwrap());
        drop(lent);
        assert!(ask(&budget, owner(token, 12), 1).is_err(), "nothing is lent any more");
        drop((held, greedy, other));
        assert!(budget.is_unused());
    }
}

#[test]
fn a_full_queue_refuses_only_the_connection_that_has_filled_it() {
    let budget = Budget::new(1, 4, "a.setting");
    let _turn = ask(&budget, owner(0, 9), 1);
    let mut waiting: Vec<_> = (0..4).map(|_| ask(&budget, owner(0, 1), 1).err().unwrap()).collect();
    let refusal = ask(&budget, owner(0, 1), 1).ok().unwrap().unwrap_err();
    assert!(refusal.message.contains("a.setting"));
    waiting.extend([2, 2].map(|connection| ask(&budget, owner(0, connection), 1).err().unwrap()));
    drop(waiting.remove(0));
    assert!(ask(&budget, owner(0, 1), 1).is_err(), "a caller that gave up has made room");
}

#[test]
fn whatever_the_order_everybody_gets_a_turn_and_the_total_holds() {
    const TOTAL: usize = 40;
    let mut seed = 7_u64;
    let mut below = |bound: usize| {
        seed = seed.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
        usize::try_from(seed >> 33).unwrap() % bound
    };
    for _ in 0..200 {
        let budget = Budget::new(TOTAL, usize::MAX, "a.setting");
        let mut held: Vec<(usize, Turn)> = Vec::new();
        let mut waiting: Vec<(usize, Taking)> = Vec::new();
        for step in 0.. {
            if step < 100 && below(3) > 0 {
                let amount = 1 + below(TOTAL / 4).min(below(TOTAL));
                match ask(&budget, owner(below(3) as u64, below(4) as u64), amount) {
                    Ok(turn) => held.push((amount, turn.unwrap())),
                    Err(taking) => waiting.push((amount, taking)),
                }
            } else if !waiting.is_empty() && step < 100 && below(4) == 0 {
                drop(waiting.swap_remove(below(waiting.len())));
            } else if !held.is_empty() {
                drop(held.swap_remove(below(held.len())));
            } else if step >= 100 {
                break;
            }
            waiting.retain_mut(|(amount, taking)| {
                taking.now_or_never().map(|turn| held.push((*amount, turn.unwrap()))).is_none()
            });
            assert!(held.iter().map(|(amount, _)| amount).sum::<usize>() <= TOTAL);
        }
        assert!(waiting.is_empty() && budget.is_unused());
    }
}

#[test]
fn charges_count_for_their_connection_and_the_node_until_they_are_dropped() {
    quorate_sync::forbid_locks();
    let pool = std::sync::Arc::new(Pool::default());
    pool.resize(100, 0, false);
    let (one, other) = (Account::of(&pool), Account::of(&pool));
    let _open = one.charge(Purpose::Connections, 1_000);
    let requests = one.charge(Purpose::Requests, 60);
    let replies = other.charge(Purpose::Replies, 7);
    assert_eq!((one.held(), other.held(), pool.held()), (60, 7, 67));
    assert!(!one.has_room_for(Purpose::Requests) && other.has_room_for(Purpose::Requests));
    requests.remove(20);
    drop(replies);
    assert_eq!((one.held(), other.held(), pool.held()), (40, 0, 40));
    assert!(one.has_room_for(Purpose::Requests));
}
