//! Lists a configuration's values, so that those of two nodes, or of two moments, can be compared.

use std::collections::{BTreeMap, BTreeSet};

use super::Config;
use super::keys::{Change, KEYS, Key, Kind};
use super::raw_config::Setting;

impl Config {
    /// Every key with its full name and the value that was set, including those of each `[jwt.NAME]`.
    pub(super) fn rows(&self) -> impl Iterator<Item = (String, &'static Key, Option<&Setting>)> {
        let common = KEYS.iter().map(|key| (key.name.to_owned(), key, self.values.get(key.name)));
        common.chain(self.issuers.iter().flat_map(|(section, values)| {
            KEYS.iter().filter_map(move |key| {
                let name = format!("{section}.{}", key.name.strip_prefix("jwt.")?);
                Some((name, key, values.get(key.name)))
            })
        }))
    }

    /// The values on which all members must agree. `jwt` lists the issuers' sections, because a
    /// node has no keys for a section that it lacks.
    #[must_use]
    pub fn agreed_values(&self) -> BTreeMap<String, String> {
        let mut values = self.values_where(|key| key.must_agree);
        let is_in_use = |name: &str| self.jwt.keys().any(|it| section_of(name) == it);
        values.retain(|name, _| !name.starts_with("jwt.") || is_in_use(name));
        let sections: Vec<&str> = self.jwt.keys().map(String::as_str).collect();
        values.insert("jwt".to_owned(), toml::Value::from(sections).to_string());
        values
    }

    /// The keys that have other values in `next`, and that a running node cannot take.
    #[must_use]
    pub fn keys_that_await_restart(&self, next: &Self) -> Vec<String> {
        let needs_restart = |key: &Key| key.change != Change::WithoutRestart;
        let [old, new] = [self, next].map(|config| config.values_where(needs_restart));
        let names: BTreeSet<&String> = old.keys().chain(new.keys()).collect();
        names.into_iter().filter(|name| old.get(*name) != new.get(*name)).cloned().collect()
    }

    fn values_where(&self, is_wanted: impl Fn(&Key) -> bool) -> BTreeMap<String, String> {
        let value = |(name, key, set): (String, &Key, Option<&Setting>)| {
            let text = set.map(|set| set.value.text()).or_else(|| key.default_text());
            // Once a node runs, an unset switch is off.
            let text = text.unwrap_or_else(|| match key.kind {
                Kind::Bool(default) => default.to_string(),
                _ => "unset".to_owned(),
            });
            let is_number = matches!(key.kind, Kind::Integer { .. });
            (name, if is_number { text.replace('_', "") } else { text })
        };
        self.rows().filter(|(_, key, _)| is_wanted(key)).map(value).collect()
    }
}

fn section_of(name: &str) -> &str {
    name.rsplit_once('.').map_or("", |(section, _)| section)
}
