//! What each order of changes makes of a key or an item.

use quorate_state::kv::{PastEntry, Stamp};

use super::*;

const ITEM: &str = "queue/q/0000000000000000001";

/// Judges revisions that are separated by `;`. Each is an author, and then `KEY=VALUE` or `-KEY`.
/// The author `lease` is the end of a lease, `?` is unknown, and `#` stands for [`ITEM`].
fn judged(script: &str, until: u64) -> Result<Vec<String>, Error> {
    let author = Author { name: "bad".to_owned(), since: 1, until };
    let wanted = Wanted { prefixes: vec![Bytes::new()], patterns: vec![] };
    let mut writes = AuthorWrites::new(author, wanted, tempfile::tempfile().unwrap(), "".into());
    let mut store = BTreeMap::<Bytes, Bytes>::new();
    for (revision, step) in (1..).zip(script.replace('#', ITEM).split("; ")) {
        let (by, changes) = step.split_once(' ').unwrap();
        for change in changes.split(' ') {
            let bytes = |text: &str| Bytes::from(text.to_owned());
            let (key, kind, before) = match change.split_once('=') {
                Some((key, value)) => (key, EventKind::Put, store.insert(bytes(key), bytes(value))),
                None => (&change[1..], EventKind::Delete, store.remove(&change.as_bytes()[1..])),
            };
            writes.add(&PastChange {
                revision,
                key: bytes(key),
                kind,
                is_new: before.is_none(),
                stamp: (by != "?").then(|| Stamp { unix_ms: 0, by: by.into() }),
                ended_lease: (by == "lease").then_some(7),
                value: None,
                previous: before.map(|value| PastEntry { value, lease: 0, create_revision: 1 }),
            })?;
        }
    }
    let (all, values) = writes.finish();
    let in_words = |KeyUndo { key, earlier, .. }: &KeyUndo| match earlier {
        Some(saved) => format!("{}={}", escape(key), escape(&values.read(*saved).unwrap().value)),
        None => format!("-{}", escape(key)),
    };
    let line = |undo: Undo| {
        let keys: Vec<String> = undo.keys.iter().map(in_words).collect();
        format!("{:?} {}", undo.verdict, keys.join(" ")).replace(ITEM, "#")
    };
    Ok(all.flat_map(|group| group.undos).map(line).collect())
}

fn assert_judged(cases: &[(&str, &str)]) {
    for (script, expected) in cases {
        assert_eq!(judged(script, u64::MAX).unwrap().join("; "), *expected, "{script}");
    }
}

#[test]
fn a_key_goes_back_to_the_last_write_of_another_unless_that_came_afterwards() {
    assert_judged(&[
        ("good a=1 b=1; bad a=2; bad a=3 -b c=1; good d=1", "Own a=1; Own b=1; Own -c"),
        ("good a=1; bad a=2; good a=3", "Overtaken a=1"),
        ("good a=1; bad a=2; good a=3; bad a=4; bad a=5", "Shared a=3"),
        ("good a=1; bad -a; good a=2; good -a", "Overtaken a=1"),
        ("good a=1; bad a=2; lease -a", "Own a=1"),
        ("good a=1; bad a=2; lease -a; bad a=3", "Own a=1"),
        ("good a=1; bad a=2; good a=3; lease -a", "Overtaken a=1"),
    ]);
}

#[test]
fn the_authors_writes_after_the_period_count_as_those_of_another() {
    assert_eq!(judged("bad a=1; bad b=1; bad a=2", 2).unwrap(), ["Overtaken -a", "Own -b"]);
}

#[test]
fn a_change_without_an_author_is_refused_within_the_period() {
    assert!(judged("bad a=1; ? b=1", 2).unwrap_err().message.contains("revision 2 has no"));
    assert_eq!(judged("bad a=1; ? b=1", 1).unwrap(), ["Own -a"]);
}

#[test]
fn an_item_of_the_author_is_removed_whole_and_the_counter_stays() {
    let due = "#/due-000000000000009";
    let failed = format!("bad queue/q=1 #=x; good #/taker= #=x; good -# -#/taker #/note=n {due}=x");
    let removed = format!("Own -# -{due} -#/note");
    assert_judged(&[
        ("bad queue/q=1 #=x", "Own -# -#/note"),
        (&failed, &removed),
        (&format!("{failed}; node -{due} #=x"), &removed),
        ("bad queue/q=1 #=x; good #/taker= #=x; lease -#/taker", "Own -# -#/note"),
        ("bad queue/q=1 #=x; good #/taker= #=x", "Worked -#"),
        ("bad queue/q=1 #=x; good #/taker= #=x; good -# -#/taker", "Worked -#"),
        ("bad queue/q=1 #=x; good -# -queue/q; good queue/q=1 #=y", "Overtaken -#"),
        ("bad queue/q=1 #=x; good #=y", "Overtaken -#"),
    ]);
}

#[test]
fn an_item_that_the_author_has_removed_comes_back_without_its_claim() {
    let held = "good queue/q=1 #=x #/note=n; good #/taker= #=x";
    assert_judged(&[
        ("good #=x; bad #/taker= #=x; bad -# -#/taker", "Own #=x"),
        ("good #=x; bad #/taker= #=x; bad #=x -#/taker #/note=n", ""),
        (&format!("{held}; bad -queue/q -# -#/note -#/taker"), "Own queue/q=1; Own #=x #/note=n"),
        ("good #=x; bad -#; good #=y", "Overtaken #=x"),
    ]);
}
