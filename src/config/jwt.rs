//! Checks the section `[jwt]`. Its file is read by the node, which also reloads it.

use super::check::Check;
use super::{Jwt, Values};

impl Jwt {
    /// Whether the JWTs have etcd's claims.
    #[must_use]
    pub fn has_etcds_claims(&self) -> bool {
        self.format == "etcd"
    }

    /// The subject and the name of each rule in `jwt.names`.
    pub fn name_rules(&self) -> impl Iterator<Item = (&str, &str)> {
        self.names.iter().filter_map(|rule| name_rule(rule))
    }
}

/// A subject may contain `=`, as a directory's names do.
fn name_rule(rule: &str) -> Option<(&str, &str)> {
    let (subject, name) = rule.rsplit_once('=')?;
    let (subject, name) = (subject.trim(), name.trim());
    let start = subject.strip_suffix('*');
    let has_stray_star =
        start.unwrap_or(subject).contains('*') || start.is_none() && name.contains('*');
    (!subject.is_empty() && !name.is_empty() && !has_stray_star).then_some((subject, name))
}

impl Check<'_> {
    pub(super) fn jwt(&mut self) {
        let jwt = Jwt::of(&Values(&self.read.values));
        for (key, value, example) in [
            ("jwt.issuer", &jwt.issuer, "the `iss` of the JWTs"),
            ("jwt.audience", &jwt.audience, "an `aud` that only this cluster accepts"),
        ] {
            if jwt.keys.is_empty() && !value.is_empty() {
                let help = "set jwt.keys to a file with the issuer's public keys";
                self.key(key, format!("{key} has no effect without keys"), help.to_owned());
            } else if !jwt.keys.is_empty() && value.is_empty() && !jwt.has_etcds_claims() {
                let what = format!("without {key}, JWTs for other services would be accepted");
                self.key("jwt.keys", what, format!("set {key} to {example}"));
            }
        }
        for rule in jwt.names.iter().filter(|rule| name_rule(rule).is_none()) {
            let help = "write SUBJECT=NAME. A subject may end with *, and a * in its name stands for \
                        the same text";
            self.key("jwt.names", format!("jwt.names has the rule {rule:?}"), help.to_owned());
        }
    }
}
