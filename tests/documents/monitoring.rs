//! Generates the alerts and the alarms of `docs/monitoring.md` from their sources.

use quorate_core::health::documented_alarms;
use yaml_rust2::{Yaml, YamlLoader};

use super::generated;

const PAGE: &str = "docs/monitoring.md";
const ALERTS: &str = include_str!("../../packaging/monitoring/alerts.yml");

#[test]
fn the_page_has_each_alarm() {
    let mut table = "| alarm | meaning | a leader |\n|---|---|---|\n".to_owned();
    for [name, meaning, leader] in documented_alarms() {
        assert!(!meaning.is_empty(), "{name} has no meaning");
        table += &format!("| `{name}` | {meaning} | {leader} |\n");
    }
    generated(PAGE, "alarms", &table);
}

#[test]
fn the_page_has_each_alert_at_the_address_that_it_prints() {
    let file = YamlLoader::load_from_str(ALERTS).unwrap();
    let rules = file[0]["groups"][0]["rules"].as_vec().unwrap();
    let alerts = rules.chunk_by(|one, next| one["alert"] == next["alert"]);
    generated(PAGE, "alerts", &alerts.map(paragraph).collect::<Vec<_>>().join("\n"));
}

/// The paragraph of one alert, which has a rule for each severity.
fn paragraph(rules: &[Yaml]) -> String {
    let name = rules[0]["alert"].as_str().unwrap();
    let address = format!("/monitoring.md#{}", name.to_lowercase());
    let mut severities = Vec::new();
    for rule in rules {
        assert!(rule["annotations"]["runbook_url"].as_str().unwrap().ends_with(&address), "{name}");
        let severity = rule["labels"]["severity"].as_str().unwrap();
        severities.push(match rule["for"].as_str() {
            Some(time) => format!("{severity} after {} min", time.strip_suffix('m').unwrap()),
            None => severity.to_owned(),
        });
    }
    let annotations = &rules[0]["annotations"];
    let description = annotations["description"].as_str().unwrap();
    let mut text = format!("### {name}\n\n*({})*\n{description}\n", severities.join(", "));
    if let Some(path) = annotations["see_also"].as_str() {
        let link = path.strip_prefix("docs/").unwrap();
        let heading = link.split_once('#').unwrap().1.replace('-', " ");
        text += &format!("See [{heading}]({link}).\n");
    }
    text
}
