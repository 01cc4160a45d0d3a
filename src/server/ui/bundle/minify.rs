//! Keeps the web UI small: comments and types are a quarter of its source.

/// Removes indentation, casts, and comments that begin a line. Lines are kept, to help find one in
/// the source. The script must not contain a string that spans several lines.
pub(crate) fn compact(script: &str) -> String {
    let mut compacted = String::with_capacity(script.len());
    let mut in_comment = false;
    for mut line in script.lines().map(str::trim_start) {
        if in_comment || line.starts_with("/*") {
            let end = line.split_once("*/");
            in_comment = end.is_none();
            line = end.map_or("", |(_, code)| code);
        }
        if !line.starts_with("//") {
            while let Some((code, rest)) = line.split_once("/** @type ")
                && let Some((_, after)) = rest.split_once("*/")
            {
                compacted.push_str(code);
                line = after.trim_start();
            }
            compacted.push_str(line);
        }
        compacted.push('\n');
    }
    compacted
}

#[cfg(test)]
mod tests {
    use super::compact;

    #[test]
    fn comments_are_removed_and_code_keeps_its_line() {
        let script = "// a\n/**\n * b\n */\n  /** @type {C} */ (c)\n  * d(\"ws://e/*\");\nf";
        assert_eq!(compact(script), "\n\n\n\n (c)\n* d(\"ws://e/*\");\nf\n");
        assert_eq!(compact("a(/** @type {B} */ (b), /** @type {C} */ (c))"), "a((b), (c))\n");
    }
}
