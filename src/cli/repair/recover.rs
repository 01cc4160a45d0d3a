//! `recover`: makes a backup from the data directory of a node that survived its cluster.

use quorate_protocol::types::NodeId;
use quorate_store::data_dir::DataDirError;
use quorate_tools::offline::unusable;
use quorate_tools::recover::{self, NodeReport, OtherNodes, Recovered};

use crate::cli::args::{Common, RecoverArgs};
use crate::cli::cluster::status::{Answer, NodeSurvey};
use crate::cli::repair::backup::earlier_file::{self, Otherwise};
use crate::cli::repair::backup::{begin, line, write};
use crate::cli::shared::config_file::found_config;
use crate::cli::shared::output::{Failed, exit, warn};
use crate::cli::shared::{connect, tls_and_token};
use crate::config::Config;

/// Runs `quorate recover`.
///
/// # Errors
/// If the directory is in use or holds no state, or if another node has a longer log. If damage has
/// cost data, it writes the backup and then fails, so that no script restores it unnoticed.
pub fn recover(common: &Common, args: &RecoverArgs) -> Result<(), Failed> {
    let data = recover::open(common, &args.from).map_err(|error| not_opened(&error))?;
    let out = begin(common, &args.out)?;
    let others = (!args.force).then(|| {
        let config = found_config(common).filter(|config| config.cluster.name == data.cluster());
        let has_addresses = config.is_some() || !common.endpoints.is_empty();
        let own = config.clone().filter(|_| common.endpoints.is_empty()).zip(Some(data.node()));
        let ask =
            move || if has_addresses { answers(common, own.as_ref()) } else { Ok(Vec::new()) };
        OtherNodes { directories: &args.compare, config, ask: Box::new(ask) }
    });
    let Recovered { state, head, entries, missing } =
        recover::recover(common, &args.from, &data, others.as_ref())?;
    let otherwise = if args.force { Otherwise::SetAside } else { Otherwise::Refuse };
    earlier_file::protect(common, (&args.out, &out), &head, otherwise)?;
    let to_stderr = out.is_stdout();
    write(common, (&args.out, out), state, &head)?;
    let from = format!(
        "from node {}'s checkpoint and {entries} entries of its log. The backup lacks acknowledged writes that this node \
         never received, and may include writes that no quorum stored",
        data.node()
    );
    line(to_stderr, from)?;
    let file = if to_stderr { "FILE".into() } else { args.out.to_string_lossy() };
    let file = quorate_tools::text::shell_word(&file);
    line(to_stderr, format_args!("next: quorate restore {file} --config NEW.toml"))?;
    if missing.is_empty() {
        return Ok(());
    }
    let text = format!(
        "the backup was written, but {missing}. Another node's directory or another backup may have \
         more"
    );
    if !args.force {
        return Err(Failed::new(exit::DAMAGED, "damaged", text));
    }
    warn(common.json(), &text);
    Ok(())
}

/// Asks the running nodes. `own` has their configuration, and the node whose directory is read.
fn answers(common: &Common, own: Option<&(Config, NodeId)>) -> Result<Vec<NodeReport>, String> {
    let survey = tls_and_token::prepare(common).and_then(|()| {
        // A node's machine usually has no other token, and any token may ask for a status.
        if let Some(Err(failed)) = own.map(|(config, id)| tls_and_token::prepare_join(config, *id))
        {
            warn(common.json(), &failed.message);
        }
        connect::run(NodeSurvey::take_now(common))
    });
    let report = |Answer { address, status, runs, .. }| NodeReport {
        address,
        status: status.map_err(|it| it.to_string()),
        runs,
    };
    Ok(survey.map_err(|failed| failed.message)?.answers.into_iter().map(report).collect())
}

fn not_opened(error: &DataDirError) -> quorate_tools::Error {
    let mut failure = unusable(error);
    if let DataDirError::Damaged { path, what } = error {
        failure.message = format!(
            "{path} cannot be recovered: {what}, and it has neither a log nor a checkpoint. Try \
             another node's directory, or restore a backup"
        );
    }
    if let DataDirError::InUse { path, holder } = error {
        failure.message = format!(
            "data directory {path} is in use by process {}. Ask the running nodes instead: quorate \
             backup save FILE --stale. Stop that node only after that",
            holder.process
        );
    }
    failure
}
