//! Which keys and needs a grant covers, and how a refusal reads.

use bytes::Bytes;

use super::*;
use crate::wire::client::{ErrorCode, Token};

fn grant(role: Role, prefix: &str) -> Grant {
    Grant { role, prefixes: vec![Bytes::copy_from_slice(prefix.as_bytes())] }
}

#[test]
fn a_range_that_leaves_the_prefix_is_refused_at_either_end() {
    let app = grant(Role::Reader, "app/");
    for (start, end, is_within) in [
        ("app/a", "app/b", true),
        ("app/", "app0", true),
        ("app/a", "", false),
        ("app/a", "app1", false),
        ("app", "app/b", false),
        ("", "app/b", false),
        ("", "", false),
    ] {
        assert_eq!(app.has(&KeyRange::between(start, end)), is_within, "{start} to {end}");
    }
    for (prefix, is_within) in [("app/", true), ("app/x", true), ("app", false), ("", false)] {
        assert_eq!(app.has(&KeyRange::prefix(prefix)), is_within, "{prefix}");
    }
    let last = Grant { prefixes: vec![Bytes::from_static(b"\xff")], ..app };
    assert!(last.has(&KeyRange::between(&b"\xff\x01"[..], "")), "there is nothing behind");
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

fn only(kind: ResourceKind, name: &str) -> Grant {
    Grant { role: Role::Admin, prefixes: vec![kind.only(name).unwrap()] }
}

#[test]
fn a_grant_of_a_queue_or_a_lock_covers_its_keys_and_none_of_a_neighbour() {
    let of_queue = |name: &str| {
        let item = format!("queue/{name}/{:019}", 7);
        let parts = ["", "/taker", "/note", "/origin", "/due-001800000000000"];
        parts.map(|part| format!("{item}{part}")).into_iter().chain([format!("queue/{name}")])
    };
    let of_lock = |name: &str| vec![format!("lock/{name}/{:016x}", 171), format!("lock/{name}/ab")];
    let (queue, lock) = (only(ResourceKind::Queue, "mail"), only(ResourceKind::Lock, "mail"));
    let election = only(ResourceKind::Election, "mail");
    for name in
        "mail mail/dead mail-payroll mail/x mail/7 mail/ mai mail/taker mail/deadly mail/dead/x"
            .split(' ')
    {
        for key in of_queue(name) {
            assert_eq!(
                queue.has_key(key.as_bytes()),
                ["mail", "mail/dead"].contains(&name),
                "{key}"
            );
            assert!(!lock.has_key(key.as_bytes()), "{key}");
        }
        for key in of_lock(name) {
            let single = KeyRange::between(key.clone(), format!("{key}\0"));
            assert_eq!(
                [lock.has_key(key.as_bytes()), lock.has(&single)],
                [name == "mail"; 2],
                "{key}"
            );
            assert!(!election.has_key(key.as_bytes()), "{key}");
        }
    }
}

#[test]
fn a_grant_of_a_queue_or_a_lock_reads_its_listing_and_deletes_no_range() {
    let (queue, lock) = (only(ResourceKind::Queue, "mail"), only(ResourceKind::Lock, "mail"));
    let (items, places) =
        (KeyRange::between("queue/mail/0", "queue/mail/:"), KeyRange::prefix("lock/mail/"));
    for (grant, keys, is_listing) in [
        (&queue, items.behind(b"queue/mail/0007"), true),
        (&queue, items, true),
        (&queue, KeyRange::between("queue/mail/dead/0", "queue/mail/dead/:"), true),
        (&queue, KeyRange::prefix("queue/mail"), false),
        (&queue, KeyRange::prefix("queue/mail/"), false),
        (&queue, KeyRange::between("queue/mail", "queue/mail/:"), false),
        (&queue, KeyRange::between("queue/mail/0", ""), false),
        (&queue, KeyRange::between("queue/mail/x/0", "queue/mail/x/:"), false),
        (&lock, places.behind(b"lock/mail/ab"), true),
        (&lock, KeyRange::between("lock/mail/", "lock/mail/ab"), true),
        (&lock, places, true),
        (&lock, KeyRange::prefix("lock/mail"), false),
        (&lock, KeyRange::prefix("lock/mail/x/"), false),
    ] {
        assert_eq!(grant.meets(&Need::Read(keys.clone())), is_listing, "{keys:?}");
        assert!(!grant.meets(&Need::Write(keys.clone())), "{keys:?}");
    }
}

#[test]
fn a_queue_is_granted_only_by_an_admin_that_has_all_of_it() {
    let queue = only(ResourceKind::Queue, "mail");
    assert!(queue.includes(&queue) && grant(Role::Admin, "queue/mail").includes(&queue));
    assert!(!grant(Role::Admin, "queue/mail/").includes(&queue), "it lacks the counter");
    assert!(grant(Role::Admin, "lock/mail/").includes(&only(ResourceKind::Lock, "mail")));
    for more in [grant(Role::Reader, "queue/mail"), only(ResourceKind::Queue, "mail/x")] {
        assert!(!queue.includes(&more), "{more:?}");
    }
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
fn a_listing_shows_no_key_of_a_nested_name() {
    let (queue, lock) = (only(ResourceKind::Queue, "mail"), only(ResourceKind::Lock, "mail"));
    let items = KeyRange::between("queue/mail/0", "queue/mail/:");
    let of_queue = queue.listing(&items).unwrap();
    let of_lock = lock.listing(&KeyRange::prefix("lock/mail/")).unwrap();
    for (listing, key, is_shown) in [
        (of_queue, "queue/mail/0000000000000000007", true),
        (of_queue, "queue/mail/0000000000000000007/taker", true),
        (of_queue, "queue/mail/0000000000000000007/due-001800000000000", true),
        (of_queue, "queue/mail/0000000000000000007/note", true),
        (of_queue, "queue/mail/0000000000000000007/origin", true),
        (of_queue, "queue/mail/2/0000000000000000007/note", false),
        (of_queue, "queue/mail/2", false),
        (of_queue, "queue/mail/2/0000000000000000007", false),
        (of_lock, "lock/mail/00000000000000ab", true),
        (of_lock, "lock/mail/-ab", true),
        (of_lock, "lock/mail/x/00000000000000ab", false),
    ] {
        assert_eq!(listing.shows(key.as_bytes()), is_shown, "{key}");
    }
    assert_eq!(queue.widened(None, &["queue/".into()]).unwrap().listing(&items), None);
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
