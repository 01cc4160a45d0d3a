//! Checks that links lead to their page and heading, also those that released versions print.

use std::path::Path;

/// The pages that the alerts, messages and packages of released versions name, one on each line.
const RELEASED: &str = include_str!("released-links.txt");

/// The lines outside code blocks.
fn prose(text: &str) -> impl Iterator<Item = &str> {
    text.split("\n```").step_by(2).flat_map(str::lines)
}

/// The anchor that GitHub gives a heading.
fn anchor(heading: &str) -> String {
    let words = heading.trim_start_matches('#').trim().to_lowercase().replace(' ', "-");
    words.chars().filter(|letter| letter.is_alphanumeric() || "-_".contains(*letter)).collect()
}

/// Whether a link on the page `from` leads to a file, and to a heading in it if it names one.
fn leads_somewhere(from: &Path, link: &str) -> bool {
    let (file, wanted) = link.split_once('#').unwrap_or((link, ""));
    let target = if file.is_empty() { from.to_owned() } else { from.with_file_name(file) };
    if wanted.is_empty() {
        return target.exists();
    }
    let text = std::fs::read_to_string(target).unwrap_or_default();
    prose(&text).any(|line| line.starts_with('#') && anchor(line) == wanted)
}

#[test]
fn every_link_on_the_pages_leads_to_its_heading() {
    let folders = ["actors", "clients", "docs", "examples", "packaging", "src", "tests"];
    let in_folders = folders.into_iter().flat_map(|it| super::pages_in(&super::root().join(it)));
    let at_the_top = ["CHANGELOG.md", "CONTRIBUTING.md", "README.md", "SECURITY.md"];
    let paths = in_folders.chain(at_the_top.map(|name| super::root().join(name)));
    let pages: Vec<_> =
        paths.map(|path| (path.clone(), std::fs::read_to_string(path).unwrap())).collect();
    let mut count = 0;
    for (page, text) in &pages {
        let rests = prose(text).flat_map(|line| line.split("](").skip(1));
        let links = rests.filter_map(|rest| rest.split(')').next());
        for link in links.filter(|link| !link.contains("://")) {
            assert!(leads_somewhere(page, link), "{}: {link}", page.display());
            count += 1;
        }
    }
    assert!(count > 300, "only {count} links were found");
}

#[test]
fn the_links_of_released_versions_lead_to_their_paragraph() {
    let from = super::root().join("docs/monitoring.md");
    assert!(RELEASED.lines().count() > 20);
    for link in RELEASED.lines() {
        assert!(leads_somewhere(&from, link), "a released version links to {link}");
    }
}

#[test]
fn a_missing_page_or_heading_is_noticed() {
    let from = super::root().join("docs/monitoring.md");
    for link in ["nowhere.md", "nowhere.md#alerts", "monitoring.md#nowhere", "#nowhere"] {
        assert!(!leads_somewhere(&from, link), "{link}");
    }
}
