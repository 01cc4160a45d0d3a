//! Puts the [advice](Advice) about members that are gone into words. The core decides it.

use quorate_core::health::{Advice, Health, Loss, Otherwise, Source, names, quorum};
use quorate_protocol::types::NodeId;
use quorate_protocol::wire::client::MemberInfo;

use crate::cli::args::Common;
use crate::cli::cluster::status::NodeSurvey;
use crate::cli::shared::start_hint::start_command;

pub(super) const NO_LEADER: &str =
    "no node leads: a quorum of the voters must run and reach each other's peer addresses";

const NO_DATA: &str = "The nodes that answer have no data: their logs say what they wait \
    for. If their disks were lost, keep the directories of the others and see quorate recover";

const RECOVER: &str = "If a majority of the disks is lost for good, and not just out of reach from \
    here: run quorate doctor where the nodes answer, before you stop any. If none runs, keep their \
    directories, and run quorate recover --from DIRECTORY --out FILE with the longest log, then \
    quorate restore FILE";

const RESTORE: &str = "If no node has its data any more, restore the newest backup or archive: see \
    docs/backups/restore.md";

/// Says how to bring a member back. `None` if its alarm says all.
pub(super) fn bring_back(
    common: &Common,
    survey: &NodeSurvey,
    member: &MemberInfo,
    loss: Loss,
    otherwise: Otherwise,
) -> Option<String> {
    let MemberInfo { id, client, role, .. } = member;
    let own = survey.report_of(*id);
    let (fault, if_gone) = match loss {
        Loss::Contact => (
            format!(
                "n{id} at {client} does not answer: start it ({}), or read in its log why it exits",
                start_command(common, id, client)
            ),
            "; if its disk is lost:",
        ),
        // A node that runs would join during the replacement, and then be emptied a second time.
        Loss::Disk if own.is_some() => (
            format!("n{id} is a {role}, but its data directory is empty: check its data_dir"),
            "; if its disk is lost: stop it, and run",
        ),
        Loss::Disk => (
            format!("n{id} has started without the disk that the others know: check its data_dir"),
            "; if that disk is lost: stop it, and run",
        ),
        Loss::Directory if otherwise != Otherwise::Replace => return None,
        Loss::Directory => (
            format!("n{id} resumes if its files come back"),
            ". If they are gone, save that backup, and only then stop it and run",
        ),
        Loss::Entries => (
            format!(
                "n{id} has lost entries that it had acknowledged{}: its log went back, as on an \
                 older copy of its data directory. It may have forgotten votes too, so it counts in \
                 no quorum",
                own.map(|it| format!(", and has only {} left", it.last_index)).unwrap_or_default()
            ),
            ". Stop it. Put back the directory that it last ran on, or run",
        ),
    };
    Some(match otherwise {
        Otherwise::Replace => format!("{fault}{if_gone} quorate member replace {id}"),
        Otherwise::KeepDirectory => format!(
            "{fault}. The nodes that answer have never been in contact with it. If they were \
             restarted with empty disks, n{id} has the only copy of the data: keep its directory"
        ),
        Otherwise::Wait => fault,
    })
}

/// Says how to rebuild the cluster, if the rest of the `advice` does not help.
pub(super) fn rebuild(survey: &NodeSurvey, source: Source, advice: &[Advice]) -> String {
    let steps = match source {
        Source::Elsewhere => return without_data(survey),
        Source::Memory(id) => format!(
            "run quorate backup save --stale FILE, which saves the memory of n{id}, and quorate \
             backup verify FILE. Only then stop all nodes, move their data directories aside, and \
             run quorate restore FILE"
        ),
        Source::Directory(id) => format!(
            "{}stop all nodes, and run quorate recover --from DIRECTORY --out FILE with the \
             directory of n{id}, which has the newest log. Then move all data directories aside, \
             and run quorate restore FILE. If a backup or an archive has a higher revision than \
             FILE, restore that instead",
            save_first(advice)
        ),
    };
    let first = match missing(advice, |loss| loss == Loss::Contact) {
        silent if silent.is_empty() => silent,
        silent => format!(
            " First start every stopped node that still has its directory ({silent}), and run \
             quorate doctor again: it may have later writes."
        ),
    };
    format!(
        "no node leads: {}.{first} If the disks of {} are lost for good, and not just unmounted or \
         out of reach from here: {steps}",
        too_few(&survey.health),
        missing(advice, |_| true)
    )
}

/// The step before nodes are stopped, if one of them has its data only in memory. The directory that
/// is recovered afterwards may prove unreadable.
fn save_first(advice: &[Advice]) -> &'static str {
    if advice.iter().any(|it| matches!(it, Advice::SaveMemory(_))) {
        "run quorate backup save --stale SPARE_FILE, and keep that file. Only then "
    } else {
        ""
    }
}

/// Says where to look for the data, if no node that has reported has any.
pub(super) fn without_data(survey: &NodeSurvey) -> String {
    let directories = if survey.reports().next().is_none() { RECOVER } else { NO_DATA };
    format!("{NO_LEADER}. {directories}. {RESTORE}")
}

pub(super) fn too_few(health: &Health) -> String {
    let Health { voters, voters_up, .. } = *health;
    format!("{voters_up} of {voters} voters up, {} are needed", quorum(voters))
}

/// Names the members to bring back after these losses.
fn missing(advice: &[Advice], counts: impl Fn(Loss) -> bool) -> String {
    let id = |advice: &Advice| -> Option<NodeId> {
        let Advice::BringBack { id, loss, .. } = *advice else { return None };
        counts(loss).then_some(id)
    };
    names(advice.iter().filter_map(id))
}
