//! Keeps `member remove` and `member replace` from a member that may have the only copy of another
//! store. The step after either command is to empty that member's directory.

use quorate_protocol::types::NodeId;
use quorate_protocol::wire::client::Status;

use crate::cli::cluster::status::NodeSurvey;
use crate::cli::shared::output::{Failed, exit};

pub(super) fn require_no_only_copy(survey: &NodeSurvey, id: NodeId) -> Result<(), Failed> {
    let reports: Vec<_> = survey.reports().collect();
    let Some(doubt) = doubt(&reports, survey.health.split.is_some(), id) else { return Ok(()) };
    let text = format!(
        "nothing was changed: n{id} may have the only copy of another store's data, because \
         {doubt}. Keep its directory, and run quorate doctor. If the node runs, save its data with \
         quorate --endpoints ADDRESS backup save --stale FILE, or else with quorate recover --from \
         DIRECTORY --out FILE. Once the data is saved, or if the node has none, add --force"
    );
    Err(Failed::new(exit::USAGE, "bad_request", text))
}

/// Why the reports do not exclude that member `id` has another store.
fn doubt(reports: &[&Status], is_split: bool, id: NodeId) -> Option<&'static str> {
    let informed = || reports.iter().filter(|it| !it.is_blank());
    let own: Vec<_> = reports.iter().filter(|it| it.node == id.0).collect();
    if !informed().any(|it| it.members.iter().any(|member| member.id == id)) {
        return None;
    }
    if is_split {
        let is_harmless =
            !own.is_empty() && own.iter().all(|it| it.is_blank() || is_led(it, reports));
        return (!is_harmless).then_some("the nodes are not one cluster");
    }
    (own.is_empty() && informed().all(|it| it.never_met.contains(&id)))
        .then_some("the nodes that answer have never been in contact with it")
}

/// Whether the node has the store of whichever leader makes the change.
fn is_led(node: &Status, reports: &[&Status]) -> bool {
    let mut leaders = reports.iter().filter(|it| it.role == "leader").peekable();
    let has_its_store = |it: &&Status| (it.cluster_id, it.store) == (node.cluster_id, node.store);
    node.store != 0 && leaders.peek().is_some() && leaders.all(has_its_store)
}
