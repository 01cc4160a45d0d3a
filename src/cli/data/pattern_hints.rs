//! Hints for a key that was probably meant as a pattern or a directory, such as `user/*` or `user/`.

use crate::cli::args::{Common, RangeArgs, WatchArgs};
use crate::cli::shared::output::hint;

/// How to run `command` on many keys, if `key` looks as if that was meant.
pub(super) fn for_key(command: &str, key: &str) -> Option<String> {
    for_star(command, key).or_else(|| {
        key.ends_with('/').then(|| format!("a key is not a directory. {}", advice(command, key)))
    })
}

/// How to run `command` on many keys, if `text` has a star.
pub(super) fn for_star(command: &str, text: &str) -> Option<String> {
    text.contains('*').then(|| format!("a star is not a wildcard. {}", advice(command, text)))
}

/// Explains a range that has only a start, or a prefix that has matched nothing.
pub(super) fn for_range(args: &RangeArgs, is_empty: bool) -> Option<String> {
    let command = if args.keys { "ls" } else { "range" };
    match (args.prefix.as_deref(), args.start.as_deref(), &args.end) {
        (Some("/"), ..) if is_empty => {
            Some(format!("no key begins with a slash. For all keys: quorate {command}"))
        }
        (Some(prefix), ..) if is_empty => for_star(command, prefix),
        // A start with a limit is how a script reads pages.
        (_, Some(start), None) if args.limit.is_some() => for_star(command, start),
        (_, Some(start), None) if !start.is_empty() => Some(format!(
            "this range has all keys from that key onward. {}",
            advice(command, start)
        )),
        _ => None,
    }
}

/// Explains an export without keys, if its prefix looks like a pattern or a file's name.
pub(super) fn for_empty_export(prefix: &str) -> Option<String> {
    let to_file = "no key has that prefix. To write a file: quorate export > FILE";
    for_star("export", prefix).or_else(|| prefix.contains('.').then(|| to_file.to_owned()))
}

/// Explains a watch that would probably show nothing.
pub(crate) fn check_watch(common: &Common, args: &WatchArgs) {
    hint(common, args.key.as_deref().and_then(|key| for_key("watch", key)));
    hint(common, args.prefix.as_deref().and_then(|prefix| for_star("watch", prefix)));
}

fn advice(command: &str, text: &str) -> String {
    let prefix = text.trim_end_matches('*');
    // The part before an inner star matches more keys than were meant, which `del` would remove.
    let is_plain = !prefix.contains(['*', '\'', '\\']) && !prefix.contains(char::is_control);
    let prefix = if is_plain { format!("'{prefix}'") } else { "PREFIX".to_owned() };
    format!("For a prefix: quorate {command} --prefix {prefix}")
}
