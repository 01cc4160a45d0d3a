//! The forms of keys and grants, and how a refusal reads. `src/state/kv/tests/rights` has the model
//! of what each grant covers.

use bytes::Bytes;
use quorate_draw::both_ways;

use super::*;
use crate::wire::client::{ErrorCode, QueuePart, Token, is_wait_queue_key};

fn grant(role: Role, prefix: &str) -> Grant {
    Grant { role, prefixes: vec![Bytes::copy_from_slice(prefix.as_bytes())] }
}

#[test]
fn nobody_gives_more_than_they_have() {
    let all = Grant::all();
    for grant in [grant(Role::Admin, "a"), Grant::of(Role::Reader), all.clone()] {
        assert!(all.includes(&grant), "{grant:?}");
    }
    let some = grant(Role::Operator, "a");
    assert!(some.includes(&grant(Role::Reader, "ab")));
    for more in [grant(Role::Admin, "ab"), grant(Role::Reader, ""), Grant::of(Role::Reader)] {
        assert!(!some.includes(&more), "{more:?}");
    }
}

#[test]
fn a_refusal_shows_keys_as_one_short_line() {
    let key = Bytes::from(format!("x\n\x1b[31m{}", "k".repeat(500)));
    let failure =
        grant(Role::Reader, "app/").check("ann", || vec![Need::ReadKey(key)]).unwrap_err();
    assert_eq!(failure.code, ErrorCode::PermissionDenied);
    assert!(failure.message.starts_with("token \"ann\" (reader of \"app/\") may not read \"x\\n"));
    assert!(failure.message.len() < 200 && !failure.message.contains(char::is_control));
}

#[test]
fn a_resource_keeps_its_name_and_is_longer_than_any_ordinary_prefix() {
    for name in ["a", "a ", "a/(only)", &"n".repeat(ResourceKind::NAME_BYTES)] {
        let stored = ResourceKind::Election.only(name).unwrap();
        assert_eq!(Resource::parse(&stored).unwrap().name(), name.as_bytes());
        assert_eq!(Resource::parse(&stored[..Token::PREFIX_BYTES]), None);
    }
    assert_eq!(ResourceKind::Lock.only(""), None);
}

#[test]
fn only_a_backup_token_or_an_operator_of_all_keys_takes_backups() {
    let backs_up = |rights: Rights| rights.check("t", Need::for_backup).is_ok();
    for role in Role::ALL {
        let wanted = matches!(role, Role::Backup | Role::Operator | Role::Admin);
        assert_eq!(backs_up(Rights::Grant(Grant::of(role))), wanted, "{role:?}");
        assert!(!backs_up(Rights::Grant(grant(role, "app/"))), "{role:?}");
    }
    let all = || KeySet::new([KeyRange::all()].into_iter());
    let role = RoleKeys { readable: all(), writable: all() };
    assert!(!backs_up(Rights::Roles([role.into()].into())));
}

#[test]
fn a_monitor_has_no_key_and_belongs_to_no_team() {
    let monitor = Grant::of(Role::Monitor);
    assert!(!monitor.has_key(b"a") && !monitor.has(&KeyRange::prefix("a")));
    assert!(Grant::all().includes(&monitor) && !grant(Role::Admin, "a/").includes(&monitor));
    assert!(grant(Role::Monitor, "a/").validate().is_err());
}

#[test]
fn a_refusal_names_the_flags_that_give_the_right() {
    let write = |key: &'static str| Need::WriteKey(key.into());
    for (need, action, flags) in [
        (write("lock/a/b/0c"), r#"use the lock "a/b""#, "--role writer --lock a/b"),
        (write("queue/mail"), r#"use the queue "mail""#, "--role writer --queue mail"),
        (
            write("queue/mail/dead/0000000000000000007/taker"),
            r#"use the queue "mail""#,
            "--role writer --queue mail",
        ),
        (
            Need::Read(KeyRange::between("queue/mail/2/0", "queue/mail/2/:")),
            r#"read the queue "mail/2""#,
            "--queue mail/2",
        ),
        (Need::Read("election/boss/".into()), r#"read the election "boss""#, "--election boss"),
        (Need::Read("lock/$(a)/".into()), r#"read the lock "$(a)""#, "--lock NAME"),
        (Need::ReadKey("b/c".into()), r#"read "b/c""#, "--prefix b/"),
        (Need::ReadKey("b".into()), r#"read "b""#, "--partial-prefix b"),
        (Need::Read(KeyRange::between("b/", "c")), r#"read "b/" to "c""#, "--prefix PREFIX"),
        (write("app/a"), r#"write "app/a""#, "--role writer"),
        (Need::Role(Role::Admin), "do this", "--role admin"),
    ] {
        let said = grant(Role::Reader, "app/").check("t", || vec![need]).unwrap_err().message;
        assert!(said.contains(&format!("may not {action}: it needs `{flags}`")), "{said}");
    }
}

#[test]
fn a_grant_is_widened_and_never_narrowed() {
    let app = grant(Role::Reader, "a/");
    let wider = app.widened(Some(Role::Writer), &["b/".into(), "a/".into()]).unwrap();
    assert_eq!(wider, Grant { role: Role::Writer, prefixes: vec!["a/".into(), "b/".into()] });
    assert!(wider.widened(Some(Role::Reader), &[]).is_err());
    assert!(app.widened(Some(Role::Backup), &[]).is_err());
    assert!(Grant::of(Role::Writer).widened(None, &["a/".into()]).is_err());
    assert!(Grant::of(Role::Backup).widened(Some(Role::Writer), &[]).is_err());
    let many: Vec<Bytes> = (0..Token::PREFIXES).map(|it| format!("{it}/").into()).collect();
    assert!(app.widened(None, &many[1..]).is_ok() && app.widened(None, &many).is_err());
}

fn number(text: &str, digits: usize) -> Option<u64> {
    text.parse().ok().filter(|it| format!("{it:0digits$}") == text && text.len() == digits)
}

#[test]
fn a_key_belongs_to_a_queue_or_a_lock_only_in_the_exact_form() {
    both_ways(10_000, |draw| {
        let start =
            draw.near_text(&["queue/a/", "queue/a/b/", "lock/a/", "election/a/b/", "queue/"]);
        let middle =
            draw.near_text(&["0000000000000000007", "0000000000000000007", "00000000000000af"]);
        let due = ["/due-001800000000000", "/due-000000000000000"];
        let key = start
            + &middle
            + &draw.near_text(&["", "", "/taker", "/note", "/origin", due[0], due[1]]);
        let parts: Vec<_> = key.split('/').collect();
        let (last, rest) = parts.split_last().unwrap();
        let (path, part) = match (*last, last.strip_prefix("due-").and_then(|it| number(it, 15))) {
            ("taker", _) => (rest, QueuePart::Claim),
            ("note", _) => (rest, QueuePart::Note),
            ("origin", _) => (rest, QueuePart::Origin),
            (_, Some(time @ 1..)) => (rest, QueuePart::Delayed(time)),
            _ => (&parts[..], QueuePart::Item),
        };
        let expected = match path {
            ["queue", name @ .., item] if !name.is_empty() => {
                number(item, 19).map(|number| (name.join("/"), number, part))
            }
            _ => None,
        };
        let found = QueueKey::parse(key.as_bytes());
        assert_eq!(found.map(|it| (it.queue.to_owned(), it.number, it.part)), expected, "{key}");
        assert!(found.is_none_or(|it| it.to_bytes() == key), "{key}");

        let is_place = last.len() == 16 && last.chars().all(|it| "0123456789abcdef".contains(it));
        let is_contender = matches!(parts[..], ["lock" | "election", _, .., _]) && is_place;
        let is_claim = expected.is_some() && part == QueuePart::Claim;
        assert_eq!(is_wait_queue_key(key.as_bytes()), is_contender || is_claim, "{key}");
        expected.is_some() || is_contender
    });
}
