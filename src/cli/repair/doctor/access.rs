//! Finds out whether strangers get in, and whether the tokens for an emergency would work.

use std::time::Duration;

use quorate_client::Client;
use quorate_node::exposure::JOIN_TOKEN;
use quorate_protocol::client::Symptom;
use quorate_protocol::wire::client::{ErrorCode, Status};

use crate::cli::args::Common;
use crate::cli::cluster::machine_folders::outdated_first_token;
use crate::cli::cluster::status::NodeSurvey;
use crate::cli::shared::config_file::found_config;
use crate::cli::shared::{tls_and_token, token_file};

const OPEN_TO_CLIENTS: &str = "any machine that reaches a client address can read and write. \
    Require tokens (docs/operate/tokens.md)";
const OPEN_TO_PEERS: &str = "any machine that reaches a peer address can act as a member. Use TLS \
    or a secret (docs/operate/security.md)";
const OLD_FIRST_TOKEN: &str = "admin.token.sha256 is of an earlier admin token, which a restore \
    without tokens would bring back: run quorate config push";
const DEAD_JOIN_TOKEN: &str = "the cluster refuses join.token, so no empty node can join. Revoke \
    any token named join, and run: rm join.token && quorate token create join --role monitor \
    --out join.token && quorate config push";
const DEAD_BACKUP_TOKEN: &str = "the cluster refuses backup.token, so backups fail. If you have not \
    revoked it, the nodes may have started on empty disks: check your keys \
    (docs/backups/restore.md). Otherwise replace the file (docs/operate/tokens.md)";
/// The tokens beside the configuration that are used while nobody watches, each with its warning.
const UNATTENDED_TOKENS: [(&str, &str); 2] =
    [(JOIN_TOKEN, DEAD_JOIN_TOKEN), (tls_and_token::BACKUP_TOKEN, DEAD_BACKUP_TOKEN)];

pub(super) async fn warnings(common: &Common, survey: &NodeSurvey) -> Vec<String> {
    let config = found_config(common);
    let config = config.filter(|it| survey.reports().any(|node| node.cluster == it.cluster.name));
    let to_clients: Vec<_> = survey.reports().filter(|it| it.is_open_to_clients).collect();
    let to_peers: Vec<_> = survey.reports().filter(|it| it.is_open_to_peers).collect();
    let mut warnings = Vec::new();
    warnings.extend(open_at(&to_clients, OPEN_TO_CLIENTS));
    warnings.extend(open_at(&to_peers, OPEN_TO_PEERS));
    if let Some(config) = config {
        let is_outdated = outdated_first_token(&config, common.config_file()).is_some();
        warnings.extend(is_outdated.then(|| OLD_FIRST_TOKEN.to_owned()));
        for (file, if_refused) in UNATTENDED_TOKENS {
            warnings.extend(token_fault(common, survey, file, if_refused).await);
        }
    }
    warnings
}

fn answered(survey: &NodeSurvey) -> impl Iterator<Item = (&str, &Status)> {
    survey.answers.iter().filter_map(|it| Some((it.address.as_str(), it.status.as_deref().ok()?)))
}

fn open_at(nodes: &[&Status], harm: &str) -> Option<String> {
    let names: Vec<_> = nodes.iter().map(|it| format!("n{}", it.node)).collect();
    (!names.is_empty()).then(|| format!("the cluster is open at {}: {harm}", names.join(", ")))
}

/// Why the token in this file beside the configuration does not work, or is not known to.
async fn token_fault(
    common: &Common,
    survey: &NodeSurvey,
    file: &str,
    if_refused: &str,
) -> Option<String> {
    let token = token_file::read(&common.config_file().with_file_name(file)).ok()?;
    let (address, _) = answered(survey).find(|(_, status)| !status.lacks_store())?;
    let why = ask(common, address, token).await.err()?.to_string();
    Some(if Symptom::all_in(&why).contains(&Symptom::Refused(ErrorCode::Unauthenticated)) {
        if_refused.to_owned()
    } else {
        format!("{file} could not be checked: {why}")
    })
}

/// Asks one node for its status, with another token than the command's own.
async fn ask(
    common: &Common,
    address: &str,
    token: String,
) -> Result<Status, quorate_client::Error> {
    let client = Client::builder().security(tls_and_token::security()).endpoint(address);
    let client = client.pinned(true).deadline(Duration::from_millis(common.timeout_ms));
    client.token(token).connect_now().await?.status().await
}
