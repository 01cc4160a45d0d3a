//! The issuers of JWTs: the section `[jwt]`, and a section `[jwt.NAME]` with the same keys for each
//! further one. Their files are read by the node, which also reloads them.

use std::collections::BTreeMap;

use super::check::Check;
use super::keys::KEYS;
use super::raw_config::Setting;
use super::{Jwt, Values};

/// The values that were set, by the names in [`KEYS`].
type Settings = BTreeMap<&'static str, Setting>;

/// The values of each `[jwt.NAME]`, by the name of that section.
pub(super) type NamedIssuers = BTreeMap<String, Settings>;

/// Whether `section` is a `jwt.NAME`. Such a name must also fit into an environment variable.
pub(super) fn is_named_section(section: &str) -> bool {
    let is_allowed = |it: char| it.is_ascii_lowercase() || it.is_ascii_digit() || "-_".contains(it);
    section
        .strip_prefix("jwt.")
        .is_some_and(|name| !name.is_empty() && name.chars().all(is_allowed))
        && KEYS.iter().all(|key| key.name != section)
}

/// Splits `jwt.NAME.KEY` into `jwt.NAME` and `jwt.KEY`.
pub(super) fn split_named(full: &str) -> Option<(&str, String)> {
    let (section, key) = full.rsplit_once('.')?;
    is_named_section(section).then(|| (section, format!("jwt.{key}")))
}

/// What to say about an unknown key in `[jwt]` that cannot be the name of an issuer either.
pub(super) fn naming_advice(full: &str) -> Option<String> {
    let is_bad = full.starts_with("jwt.") && !is_named_section(full) && split_named(full).is_none();
    is_bad.then(|| "the NAME of a [jwt.NAME] has only a to z, digits, - and _".to_owned())
}

fn all(common: &Settings, named: &NamedIssuers) -> Vec<(String, Jwt)> {
    let named = named.iter().map(|(section, values)| (section.as_str(), values));
    let sections = [("jwt", common)].into_iter().chain(named);
    sections.map(|(section, values)| (section.to_owned(), Jwt::of(&Values(values)))).collect()
}

/// The issuers that have keys, by the names of their sections.
pub(super) fn in_use(common: &Settings, named: &NamedIssuers) -> BTreeMap<String, Jwt> {
    all(common, named).into_iter().filter(|(_, jwt)| !jwt.keys.is_empty()).collect()
}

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

    /// A SPIFFE ID names its trust domain, and its JWT needs no `iss` (JWT-SVID §3).
    fn takes_only_spiffe_ids(&self) -> bool {
        !self.names.is_empty() && self.name_rules().all(|(it, _)| it.starts_with("spiffe://"))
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
        for (section, jwt) in all(&self.read.values, &self.read.issuers) {
            if jwt.keys.is_empty() {
                self.issuer_without_keys(&section, &jwt);
            } else if !jwt.has_etcds_claims() {
                self.required_of_issuer(&section, &jwt);
            }
            let key = format!("{section}.names");
            for rule in jwt.names.iter().filter(|rule| name_rule(rule).is_none()) {
                let help = "write SUBJECT=NAME. A subject may end with *, and a * in its name stands \
                            for the same text";
                self.key(&key, format!("{key} has the rule {rule:?}"), help.to_owned());
            }
        }
    }

    fn issuer_without_keys(&mut self, section: &str, jwt: &Jwt) {
        let help = format!("set {section}.keys to a file with the issuer's public keys");
        let given = [("issuer", &jwt.issuer), ("audience", &jwt.audience)];
        match given.iter().find(|(_, value)| !value.is_empty()) {
            Some((key, _)) => {
                let key = format!("{section}.{key}");
                self.key(&key, format!("{key} has no effect without keys"), help);
            }
            None if is_named_section(section) => {
                self.key(&format!("{section}.keys"), format!("[{section}] has no keys"), help);
            }
            None => {}
        }
    }

    fn required_of_issuer(&mut self, section: &str, jwt: &Jwt) {
        const FOREIGN: &str = "JWTs for other services would be accepted";
        let lacks_issuer = jwt.issuer.is_empty() && !jwt.takes_only_spiffe_ids();
        for (key, is_missing, harm, example) in [
            ("issuer", lacks_issuer, FOREIGN, "the `iss` of the JWTs"),
            (
                "audience",
                jwt.audience.is_empty(),
                FOREIGN,
                "an `aud` that only this cluster accepts",
            ),
            (
                "names",
                jwt.names.is_empty(),
                "no JWT stands for a token or user",
                "rules of the form SUBJECT=NAME. With [\"*=*\"], each subject stands for the token or \
                 user of its name, unless that is an admin",
            ),
        ] {
            if is_missing {
                let what = format!("without {section}.{key}, {harm}");
                let help = format!("set {section}.{key} to {example}");
                self.key(&format!("{section}.keys"), what, help);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use crate::print;
    use crate::tests::{GOOD, parse, parse_with, report};

    const KEYS: &str = "keys = 'k'\nissuer = 'i'\naudience = 'a'\nnames = ['*=*']\n";

    #[test]
    fn each_issuer_has_its_own_keys_from_the_file_the_environment_and_flags() {
        let text = format!("{GOOD}[jwt]\n{KEYS}claim = 'email'\n[jwt.git-hub]\n{KEYS}");
        let env = [("QUORATE__JWT__GIT-HUB__KEYS", "other")];
        let (config, _) = parse_with(&text, &env, &[("jwt.git-hub.names", "a=b,c=d")]).unwrap();
        let [first, second] = ["jwt", "jwt.git-hub"].map(|section| &config.jwt[section]);
        assert_eq!((&*first.keys, &*first.claim, first.names.len()), ("k", "email", 1));
        assert_eq!((&*second.keys, &*second.claim, second.names.len()), ("other", "", 2));
        assert_eq!(parse(&print(&config, true)).unwrap().0.jwt, config.jwt);
        assert!(parse(GOOD).unwrap().0.jwt.is_empty());
    }

    #[test]
    fn an_issuer_needs_keys_a_name_an_audience_and_a_rule() {
        for section in ["jwt", "jwt.second"] {
            for key in ["keys", "issuer", "audience", "names"] {
                let report = report(&format!("[{section}]\n{}", KEYS.replace(key, "#")));
                assert!(report.contains(&format!("set {section}.{key} to")), "{report}");
            }
        }
        for (more, cause) in [
            ("[jwt.second]\n", "[jwt.second] has no keys"),
            ("[jwt.GitHub]\n", "only a to z"),
            ("[jwt.second]\nisuer = 'i'\n", "did you mean `issuer`?"),
            ("[jwt.second.third]\n", "unknown key"),
        ] {
            assert!(report(more).contains(cause), "{}", report(more));
        }
    }

    #[test]
    fn rules_for_spiffe_ids_alone_need_no_issuer() {
        let with = |names| report(&format!("[jwt]\nkeys = 'k'\naudience = 'a'\nnames = {names}"));
        assert_eq!(with("['spiffe://corp.example/*=*']"), "");
        assert!(with("['spiffe://corp.example/*=*', 'a=b']").contains("set jwt.issuer"));
    }

    #[test]
    fn a_certificate_logs_in_only_if_the_owner_says_so() {
        let text = format!("{GOOD}[tls]\nmode = 'require'\nclient_certificates = true\n");
        assert!(!parse(&text).unwrap().0.tls.certificate_logins);
    }
}
