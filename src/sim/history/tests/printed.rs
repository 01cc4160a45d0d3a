//! Tests of the checkers' reports.

use super::*;

fn assert_text(found: &str, expected: &str) {
    let trimmed: Vec<_> = found.lines().map(str::trim_end).collect();
    assert_eq!(trimmed.join("\n"), expected.trim_matches('\n'), "\n{found}");
}

#[test]
fn a_violation_names_the_rule_and_what_should_have_been() {
    let mut run = Run::new();
    run.done(1, (1_000, 2_100), put("a"));
    let read = run.done(2, (3_000, 4_000), get());
    run.shown(read).value = bytes("a value that is far too long to be shown as a whole");
    let violation = reported_order::check(&run.history).unwrap_err();
    assert_text(
        &violation.to_string(),
        r#"
Answer: before its index 1 the key was "a" at version 1
  key "k"  client 2   get -> "…g to be shown as a whole" (51 bytes) v1  3.000 ms .. 4.000 ms  ok
"#,
    );
}

#[test]
fn too_many_unknown_writes_are_undecided_and_a_failure() {
    let mut run = Run::new();
    let unknown: Vec<_> =
        (0..12).map(|number| run.unknown(2, (0, 10), append(&number.to_string()))).collect();
    for operation in unknown {
        run.takes_effect(operation);
    }
    let read = run.done(1, (20, 30), get());
    assert!(reported_order::check_with_log(&run.history, &run.log).is_ok());
    run.shown(read).value = bytes("never");
    run.fails(Rule::Decidable, Rule::Answer);
}
