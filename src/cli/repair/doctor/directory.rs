//! `doctor DIRECTORY`: prints [what a start would decide](quorate_core::start), and changes nothing.

use std::path::Path;

use quorate_backup::etcd_directory::EtcdDirectory;
use quorate_core::file_consistency::StartupCheck;
use quorate_core::start::{Answers, Decision, EtcdFlags, Files, Flags, Member, decide};
use quorate_protocol::types::Index;
use quorate_tools::etcd_launcher::read_and_decide;
use quorate_tools::offline::{offline, refused_start, unusable};
use serde_json::json;

use super::findings::Findings;
use crate::cli::args::Common;
use crate::cli::shared::output::{Failed, exit};
use crate::store::data_dir::{DataDir, require_data_dir, survey, survey_unlocked};
use crate::store::startup_check::Examined;
use crate::store::{ownership, permissions, quarantine};

/// Runs `quorate doctor DIRECTORY`.
///
/// # Errors
/// Exit code 76 if the directory is damaged, 73 if a node is using it, and 65 if a start would not
/// go on with its store. Also any other error that would prevent a node from starting on it.
pub fn directory(common: &Common, path: &Path) -> Result<(), Failed> {
    require_data_dir(path).map_err(|error| unusable(&error))?;
    refuse_during_takeover(path)?;
    // etcd's flags add rules only for a directory that has had such a node, or etcd.
    let flags = Flags { etcd: Some(EtcdFlags::default()), ..Flags::default() };
    let (decision, files, of_etcd) = read_and_decide(common, path, None, &flags)?;
    if let Decision::Refuse(refusal) = decision {
        return Err(refused_start(refusal).into());
    }
    if let Some(why) = decision.obstacle(&files) {
        return Err(Failed::new(exit::WRONG_DATA_DIRECTORY, "data_directory", why));
    }
    match of_etcd {
        Some(found) => etcds_data(common, &found),
        None => own_data(common, path, &flags),
    }
}

/// A node that takes over has locked etcd's database too, so that cannot be read.
fn refuse_during_takeover(path: &Path) -> Result<(), Failed> {
    let files = survey_unlocked(path).map_err(|error| unusable(&error))?;
    let Files { holder: Some(holder), member: Member::Etcd, path, .. } = files else {
        return Ok(());
    };
    let text = format!(
        "{path} holds etcd's data, and is in use by process {}. If that is `quorate etcd`, its \
         takeover has not finished: its log names the members that it waits for",
        holder.process
    );
    Err(Failed::new(exit::IN_USE, "data_directory", text))
}

fn etcds_data(common: &Common, found: &EtcdDirectory) -> Result<(), Failed> {
    let mut findings = Findings::new(common);
    let account = &found.account;
    findings.note(format_args!(
        "directory   member {:x} of etcd's cluster {:x}, revision {}: ok",
        account.member, account.cluster, account.revision
    ))?;
    let fine =
        "it holds etcd's data: `quorate etcd` begins a takeover, and `quorate node` refuses it";
    findings.finish(json!({ "etcd": true, "revision": account.revision }), fine, exit::DAMAGED)
}

fn own_data(common: &Common, path: &Path, flags: &Flags) -> Result<(), Failed> {
    let mut findings = Findings::new(common);
    let data = DataDir::look(path).map_err(|error| unusable(&error))?;
    findings.note(format_args!(
        "directory   node {} of cluster \"{}\" ({:x}), incarnation {:x}: ok",
        data.node(),
        data.cluster(),
        data.cluster_id(),
        data.incarnation()
    ))?;
    let found = offline(common, &data, |examiner| examiner.examine())?;
    findings.note(format_args!("log         {}", describe_log(&found)))?;
    findings.note(format_args!("checkpoint  {}", describe_checkpoint(&found)))?;
    let files = survey(path).map_err(|error| unusable(&error))?;
    let files = Files { startup_check: Some(found.startup_check.clone()), ..files };
    let decision = decide(&files, flags, &Answers::default());
    findings.problems.extend(problem(common, &data, &found, &decision, &files)?);
    findings.problems.extend(quarantine::objection(path));
    // Another user's files are not damage: a start that cannot open them ends with a disk error.
    let code = if findings.problems.is_empty() { exit::DISK } else { exit::DAMAGED };
    findings.problems.extend(ownership::foreign_files(path));
    let exposed = permissions::exposed(path);
    for path in &exposed {
        findings.note(format_args!("access      other users can read {}", path.display()))?;
    }
    let fine = match repaired_by_a_start(&found) {
        Some(parts) => {
            &format!("its data is whole, and the next start repairs {parts}: check this disk")
        }
        None if exposed.is_empty() => "nothing is wrong with it",
        None => "its data is whole, but not private: the next start corrects that",
    };
    let details = json!({
        "node": data.node(), "cluster": data.cluster(), "cluster_id": data.cluster_id(),
        "last_index": found.log.map_or(Index(0), |log| log.found().last().index),
        "checkpoint_index": found.checkpoint.map_or(Index(0), |loaded| loaded.state.applied()),
    });
    findings.finish(details, fine, code)
}

/// The parts that have damage which costs nothing.
fn repaired_by_a_start(found: &Examined) -> Option<&'static str> {
    let in_log = found.log.as_ref().is_some_and(|log| !log.found().flaws.is_empty());
    let in_checkpoint = found.checkpoint.as_ref().is_ok_and(|it| !it.flipped_bits().is_empty());
    match (in_log, in_checkpoint) {
        (true, true) => Some("its log and its checkpoint"),
        (true, false) => Some("its log"),
        (false, true) => Some("its checkpoint"),
        (false, false) => None,
    }
}

fn describe_log(found: &Examined) -> String {
    let log = match (&found.startup_check, &found.log) {
        (StartupCheck::Stop(damage), _) => return damage.to_string(),
        (_, None) => return "none yet".to_owned(),
        (_, Some(log)) => log.found(),
    };
    let torn = log.torn.as_ref().map_or(String::new(), |torn| {
        format!(
            "; a torn tail at byte {} of {}, which the next start removes",
            torn.offset, torn.path
        )
    });
    let flaws: Vec<String> = log.flaws.iter().map(|flaw| format!("; {flaw}")).collect();
    let flaws = flaws.concat();
    format!(
        "{} entries after {}, up to {}; term {}: ok{torn}{flaws}",
        log.last().index.0 - log.base.index.0,
        log.base,
        log.last(),
        log.hard_state.term
    )
}

fn describe_checkpoint(found: &Examined) -> String {
    match (&found.startup_check, &found.checkpoint) {
        (StartupCheck::Repair { cause, .. }, _) | (_, Err(cause)) => {
            format!("cannot be used: {cause}")
        }
        (_, Ok(loaded)) if loaded.state.applied() == Index(0) => "none yet".to_owned(),
        (_, Ok(loaded)) => {
            let summary = loaded.state.summary();
            let flaw = |part| format!("; {part} has a flipped bit, which the node corrects");
            let flaws: String = loaded.flipped_bits().into_iter().map(flaw).collect();
            format!(
                "{} keys as of {}, revision {}, state hash {:016x}: ok{flaws}",
                summary.keys,
                loaded.state.position(),
                summary.revision,
                summary.hash
            )
        }
    }
}

/// What is wrong, and what to do.
fn problem(
    common: &Common,
    data: &DataDir,
    found: &Examined,
    decision: &Decision,
    files: &Files,
) -> Result<Option<String>, Failed> {
    let text = match decision {
        Decision::Start => return Ok(damaged_history(found)),
        Decision::Repair { needs_leader: false, .. } => {
            "the checkpoint is damaged: start the node, which moves it aside and rebuilds the state \
             from its log"
                .to_owned()
        }
        Decision::Repair { needs_leader: true, .. } => {
            match offline(common, data, |examiner| Ok(examiner.usable_aside()))? {
                Some(aside) => format!(
                    "{} holds the state: start the node, which will use it again",
                    aside.file_name().unwrap_or_default().display()
                ),
                None => "the checkpoint is damaged: start the node, which moves it aside and gets \
                         the state from its leader. If no other node has the state: try quorate \
                         recover, or else restore a backup"
                    .to_owned(),
            }
        }
        _ => return Ok(decision.obstacle(files)),
    };
    Ok(Some(text))
}

/// Reads the old values, which a start does not.
fn damaged_history(found: &Examined) -> Option<String> {
    let loaded = found.checkpoint.as_ref().ok()?;
    let history = loaded.state.history();
    _ = history.verify_from(0);
    let first = history.lost_before().or(loaded.is_ahead.then(|| history.oldest()))?;
    Some(format!(
        "old values are damaged: the node starts and has all keys, but its history begins at \
         revision {first}. Check the disk"
    ))
}
