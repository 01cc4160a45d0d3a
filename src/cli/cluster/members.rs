//! `members`, `member` and `leader`: manage membership and leadership.
//!
//! Membership changes print their effect on the quorum. The leader refuses a change that would stop
//! the cluster, unless `--force` is given.

use std::time::Duration;

use quorate_client::{
    Addresses, Client, Error, Failure, Leader, Replacement, Safety, without_all_clear,
};
use quorate_core::health::{Condition, Health, Verdict, quorum};
use quorate_core::replica::refusals::is_change_refusal;
use quorate_protocol::types::{ChangeRefusal, NodeId};
use quorate_protocol::wire::client::MemberInfo;
use quorate_tools::text::shell_word;
use serde_json::json;
use ureq::http::Method;

use crate::cli::args::{AddArgs, Common, LeaderCommand, MemberCommand, ReplaceArgs};
use crate::cli::cluster::only_copy::require_no_only_copy;
use crate::cli::cluster::status::{
    NodeSurvey, admitted, ask_endpoints, filter_by_name, refused_by_some,
};
use crate::cli::shared::config_file::load;
use crate::cli::shared::confirm::confirm;
use crate::cli::shared::connect::cluster_filter::ClusterFilter;
use crate::cli::shared::connect::http::{HttpNodes, percent};
use crate::cli::shared::connect::rival_sources::require_chosen;
use crate::cli::shared::connect::short_lived;
use crate::cli::shared::output::{Failed, exit, print_line};
use crate::cli::shared::start_hint::join_command;
use crate::cli::shared::stderr::say;
use crate::cli::shared::table::Table;

/// Runs `quorate members`.
///
/// # Errors
/// If the request fails. Exit code 1 if the nodes belong to different clusters.
pub async fn members(common: &Common) -> Result<(), Failed> {
    let listing =
        async { Ok::<_, Failed>(short_lived::sessionless(common).await?.members().await?) };
    let (members, survey) = tokio::join!(listing, NodeSurvey::take_now(common));
    let survey = survey?;
    let members = members.or_else(|failed| survey.one_cluster().and(Err(failed)))?;
    print(common, &newest_members(members, &survey.health)?, &survey.health)?;
    survey.one_cluster()
}

/// Chooses between the member lists of the connected node and of the best-informed node. The
/// connected node may lag or still be joining, and a removed node still lists itself.
fn newest_members(connected: Vec<MemberInfo>, health: &Health) -> Result<Vec<MemberInfo>, Failed> {
    let keeps_connected = match health.verdict {
        // The best-informed node may belong to the other cluster.
        Verdict::Split => true,
        // The few nodes that answered in time may be removed ones.
        Verdict::NoQuorum => !connected.is_empty(),
        _ => health.members.is_empty(),
    };
    let members = match keeps_connected {
        true => connected,
        false => health.members.iter().map(|it| it.member.clone()).collect(),
    };
    if members.is_empty() { Err(no_members()) } else { Ok(members) }
}

/// No cluster is without members, so an empty list is that of a blank node.
fn no_members() -> Failed {
    let text = "only nodes without a store have answered, and they know no members: ask another \
                node, with a token if the cluster needs one";
    Failed::new(exit::UNREACHABLE, "no_leader", text)
}

fn print(common: &Common, members: &[MemberInfo], health: &Health) -> Result<(), Failed> {
    if common.json() {
        return print_line(json!({ "health": health, "members": members }));
    }
    let mut table = Table::new(["NODE", "ROLE", "CLIENT", "PEER"]);
    for member in members {
        let id = format!("n{}", member.id);
        table.add_row([id, member.role.clone(), member.client.clone(), member.peer.clone()]);
    }
    table.lines().try_for_each(|line| print_line(format_args!(" {line} ")))?;
    let voters = count_voters(members);
    print_line(format_args!("{voters} voters: {}", tolerance(voters, health)))?;
    // On standard error, because scripts count the rows and read the last line.
    for fault in health.faults() {
        say(format_args!("! {fault}"));
    }
    Ok(())
}

fn count_voters(members: &[MemberInfo]) -> usize {
    members.iter().filter(|member| member.role == "voter").count()
}

/// Describes the quorum and, if known, how many more voters may fail.
fn tolerance(voters: usize, health: &Health) -> String {
    let may_lose = health.may_lose.filter(|_| health.voters == voters);
    let may_lose = may_lose.map(|count| format!(", may lose {count}")).unwrap_or_default();
    format!("a quorum is {} of {voters}{may_lose}", quorum(voters))
}

/// Runs `quorate member`.
///
/// # Errors
/// If the leader refuses the change, or the request fails.
pub async fn member(common: &Common, command: &MemberCommand) -> Result<(), Failed> {
    if matches!(command, MemberCommand::List) {
        return members(common).await;
    }
    let client = for_changes(common).await?;
    if matches!(command, MemberCommand::Remove { .. } | MemberCommand::Replace(_)) {
        require_chosen(common, &client.connection().await?.cluster)?;
    }
    match command {
        MemberCommand::List => members(common).await,
        MemberCommand::Add(add) => self::add(common, &client, add).await,
        MemberCommand::Promote { id, force } => {
            let members = client.promote_member(NodeId(*id), safety(*force)).await;
            changed(common, &members.map_err(of_change)?).await
        }
        MemberCommand::Remove { id, force, yes } => {
            remove(common, &client, NodeId(*id), *force, *yes).await
        }
        MemberCommand::Replace(replace) => self::replace(common, &client, replace).await,
        MemberCommand::Set { id, peer, client: address, force } => {
            let to = Addresses { peer: peer.clone(), client: address.clone() };
            changed(common, &set(common, &client, NodeId(*id), &to, *force).await?).await
        }
    }
}

/// Uses force only after a refusal, because the forced request needs a connection over HTTP.
async fn set(
    common: &Common,
    client: &Client,
    id: NodeId,
    to: &Addresses,
    force: bool,
) -> Result<Vec<MemberInfo>, Failed> {
    let members = if force { client.members().await? } else { Vec::new() };
    match client.move_member(id, to.clone()).await {
        Err(error) if force && yields_to_force(&error, id, &members) => {
            set_by_force(common, &members, id, to)
        }
        moved => moved.map_err(of_change),
    }
}

fn yields_to_force(error: &Error, id: NodeId, members: &[MemberInfo]) -> bool {
    let Error::NotExecuted { code, message, .. } = error else { return false };
    let taken = members.iter().map(|member| ChangeRefusal::AddressTaken(member.id));
    let mut causes =
        taken.chain([ChangeRefusal::WouldCutVoter(id), ChangeRefusal::WouldCutLeader(id)]);
    causes.any(|why| is_change_refusal(&Failure::new(*code, message), why))
}

fn set_by_force(
    common: &Common,
    members: &[MemberInfo],
    id: NodeId,
    to: &Addresses,
) -> Result<Vec<MemberInfo>, Failed> {
    let mut query = format!("/v1/members/force?id={id}");
    for (name, address) in [("peer", &to.peer), ("client", &to.client)] {
        query.extend(address.iter().map(|it| format!("&{name}={}", percent(it.as_bytes()))));
    }
    let mut nodes = HttpNodes::new(common)?.or_at(members.iter().map(|it| it.client.clone()));
    let answer = nodes.change(Method::PUT, &query)?;
    serde_json::from_value(answer["members"].clone())
        .map_err(|error| Failed::new(exit::INTERNAL, "internal", error.to_string()))
}

fn of_change(error: Error) -> Failed {
    of_command(error, "quorate members")
}

/// The failure of an operator's command, whose effect the command `check` shows.
fn of_command(error: Error, check: &str) -> Failed {
    let Error::Unknown { reason, .. } = error else { return error.into() };
    Failed::unknown_change(&reason, &format!("run `{check}` once the cluster has a leader"))
}

async fn for_changes(common: &Common) -> Result<Client, Failed> {
    // A change waits for two commits, and perhaps for an election.
    Ok(short_lived::sessionless(common).await?.with_deadline(Duration::from_secs(30)))
}

fn safety(force: bool) -> Safety {
    if force { Safety::Forced } else { Safety::Checked }
}

async fn changed(common: &Common, members: &[MemberInfo]) -> Result<(), Failed> {
    if common.json() {
        return print_line(json!({ "members": members }));
    }
    print(common, members, &NodeSurvey::take_now(common).await?.health)
}

async fn add(common: &Common, client: &Client, args: &AddArgs) -> Result<(), Failed> {
    let AddArgs { id, peer, client: address, standby, wait } = args;
    let id = NodeId(*id);
    let health = NodeSurvey::take_now(common).await?.health;
    let known = newest_members(client.members().await?, &health)?;
    require_own_client_address(&known, args)?;
    let before = count_voters(&known);
    let members = match standby {
        true => client.add_standby(id, peer, address).await,
        false => client.add_member(id, peer, address).await,
    };
    let members = members.map_err(of_change)?;
    if common.json() {
        return changed(common, &members).await;
    }
    let kind = if *standby { "standby" } else { "learner" };
    let printed = print_line(format_args!(
        "added n{id} as {kind}: {} (unchanged)",
        tolerance(before, &health)
    ));
    if *standby {
        return printed;
    }
    if !wait {
        printed?;
        return print_line(format_args!(
            "start it with an empty data directory and cluster.join (or --join); it becomes a voter once it has caught up"
        ));
    }
    client.await_voter(id, Duration::from_secs(600)).await.map_err(|it| only_added(it, id))?;
    printed?;
    let health = NodeSurvey::take_now(common).await?.health;
    print_line(format_args!("n{id} is a voter: {}", tolerance(before + 1, &health)))?;
    if (before + 1).is_multiple_of(2) {
        print_line(
            "an odd number of voters is better: with one more voter, the cluster survives one more failure",
        )?;
    }
    Ok(())
}

/// The leader lets members share a client address, because all of them may have a load
/// balancer's. If only one member has it, it was probably copied.
fn require_own_client_address(members: &[MemberInfo], new: &AddArgs) -> Result<(), Failed> {
    let shares =
        |it: &&MemberInfo| it.id.0 != new.id && it.client.eq_ignore_ascii_case(&new.client);
    let [other] = members.iter().filter(shares).collect::<Vec<_>>()[..] else { return Ok(()) };
    let why = ChangeRefusal::AddressTaken(other.id);
    Err(Failed::new(exit::USAGE, "bad_request", format!("nothing was changed: {why}")))
}

async fn remove(
    common: &Common,
    client: &Client,
    id: NodeId,
    force: bool,
    yes: bool,
) -> Result<(), Failed> {
    check_removal(common, id, force).await?;
    confirm(&format!("remove n{id}?"), yes)?;
    changed(common, &client.remove_member(id, safety(force)).await.map_err(of_change)?).await
}

/// Removes a node that lost its disk, and adds it back as a new member. This does not call
/// [`Client::replace_member`], because between the two steps it prints how to continue after an
/// interruption.
async fn replace(common: &Common, client: &Client, args: &ReplaceArgs) -> Result<(), Failed> {
    let id = NodeId(args.id);
    let health = NodeSurvey::take_now(common).await?.health;
    let members = newest_members(client.members().await?, &health)?;
    if members.iter().all(|member| member.id != id) {
        let (peer, client) = addresses_of(common, args);
        let text = format!(
            "node {id} is not a member: see `quorate members`. If its replacement was interrupted, \
             it is already removed, so add it again, with --standby if it was one: {}",
            add_line(id, &peer, &client)
        );
        return Err(Failed::new(exit::NO, "not_found", text));
    }
    let at = Addresses { peer: args.peer.clone(), client: args.client.clone() };
    let plan = Replacement::plan(&members, id, at)?;
    if !args.force {
        plan.await_turn(client, Duration::from_millis(common.timeout_ms)).await?;
    }
    check_removal(common, id, args.force).await?;
    confirm(
        &format!("replace n{id}? Its data directory must be empty when it starts again."),
        args.yes,
    )?;
    client.remove_member(id, safety(args.force)).await.map_err(of_change)?;
    let role = if plan.is_standby { " --standby" } else { "" };
    let line = add_line(id, &plan.peer, &plan.client) + role;
    if !common.json() {
        say(format_args!(
            "n{id} is removed. If this command stops before the node is added again: run {line}"
        ));
    }
    let added = plan.add(client).await;
    let members = added.map_err(|error| only_removed(of_change(error), id, &line))?;
    if common.json() {
        return changed(common, &members).await;
    }
    print_line(format_args!(
        "n{id} is a new member now. Unless it runs already, start it with an empty data \
         directory: {}",
        join_command(common, id, &plan.client, &old_clients(&members, id))
    ))?;
    let mut health = NodeSurvey::take_now(common).await?.health;
    // The disk that the others miss is that of the old member.
    health.lost_disks.retain(|lost| *lost != id);
    print(common, &members, &health)
}

/// The command that adds a node.
fn add_line(id: NodeId, peer: &str, client: &str) -> String {
    format!("quorate member add {id} --peer {} --client {}", shell_word(peer), shell_word(client))
}

/// Extends a failure's message when a replacement removed the node but could not add it back.
fn only_removed(mut failed: Failed, id: NodeId, line: &str) -> Failed {
    let added =
        if failed.exit == exit::UNKNOWN { "if it is not listed" } else { "not added again" };
    failed.message = format!("{}. n{id} is removed, and {added}: run {line}", failed.message);
    failed
}

/// The failure of the wait that follows an addition. It must not say that nothing was done.
fn only_added(error: Error, id: NodeId) -> Failed {
    let mut failed = Failed::from(error);
    let cause = without_all_clear(&failed.message);
    failed.message = format!("n{id} was added, but was not seen to become a voter: {cause}");
    failed
}

/// The peer and client addresses of a non-member, from the arguments or else the configuration.
fn addresses_of(common: &Common, args: &ReplaceArgs) -> (String, String) {
    let node = load(common).ok().and_then(|config| config.node(NodeId(args.id)).ok().cloned());
    let of = |named: &Option<String>, known: Option<String>| {
        named.clone().or(known).unwrap_or_else(|| "HOST:PORT".to_owned())
    };
    let (peer, client) = node.map(|node| (node.peer_advertise, node.client_advertise)).unzip();
    (of(&args.peer, peer), of(&args.client, client))
}

fn old_clients(members: &[MemberInfo], but: NodeId) -> String {
    let others = members.iter().filter(|member| member.id != but);
    others.map(|member| member.client.clone()).collect::<Vec<_>>().join(",")
}

/// Refuses a removal that may cost data, or else shows its effect.
async fn check_removal(common: &Common, id: NodeId, force: bool) -> Result<(), Failed> {
    let survey = NodeSurvey::take_now(common).await?;
    if !force {
        if survey.health.members.is_empty() && survey.reports().next().is_some() {
            return Err(no_members());
        }
        require_no_only_copy(&survey, id)?;
    }
    if !common.json() {
        preview(&survey.health, id);
    }
    Ok(())
}

/// Prints the quorum before and after a removal, and how many voters are healthy.
fn preview(health: &Health, id: NodeId) {
    if let Some(split) = &health.split {
        say(split);
    }
    if !health.members.is_empty() && health.members.iter().all(|it| it.member.id != id) {
        say(format_args!("n{id} is not a member: see `quorate members`"));
    }
    let after = || health.members.iter().filter(|it| it.votes && it.member.id != id);
    let voters = after().count();
    let needed = quorum(voters);
    let up = after().filter(|it| it.condition == Condition::Well).count();
    say(format_args!(
        "now: {}. Afterwards: a quorum is {needed} of {voters}, may lose {}, {up} of them reachable",
        tolerance(health.voters, health),
        up.saturating_sub(needed)
    ));
}

/// Runs `quorate leader` or `quorate leader transfer`.
///
/// # Errors
/// If there is no leader, or the transfer fails.
pub async fn leadership(common: &Common, command: Option<&LeaderCommand>) -> Result<(), Failed> {
    if let Some(LeaderCommand::Transfer { to }) = command {
        return transfer(common, to.filter(|to| *to != 0).map(NodeId)).await;
    }
    let mut filter = ClusterFilter::new(common)?;
    let mut answers = ask_endpoints(common, &filter.endpoints).await;
    filter_by_name(&mut filter, &mut answers)?;
    admitted(&answers)?;
    // A new leader's own status may predate its election, so use any node's view of the leader.
    let newest = answers.iter().filter_map(|answer| answer.status.as_ref().ok());
    let newest = newest.filter(|status| status.leader.is_some()).max_by_key(|status| status.term);
    match newest.and_then(|status| Some((status.leader.as_ref()?, status.term))) {
        Some((leader, term)) => print_leader(common, leader, term),
        None if refused_by_some(&answers) => {
            let text = "no node names a leader, but the token is missing, or unknown to some";
            Err(Failed::new(exit::UNREACHABLE, "no_leader", text))
        }
        None => Err(Failed::new(exit::UNREACHABLE, "no_leader", "no node knows a leader")),
    }
}

async fn transfer(common: &Common, to: Option<NodeId>) -> Result<(), Failed> {
    let client = for_changes(common).await?;
    let mut failed = match client.transfer_leadership(to).await {
        Ok(new) => return print_leader(common, &new.leader, new.term),
        Err(error) => of_command(error, "quorate leader"),
    };
    let members = client.with_deadline(Duration::from_millis(common.timeout_ms)).members().await;
    let members = members.unwrap_or_default();
    let is_unknown = |to: &NodeId| !members.is_empty() && members.iter().all(|it| it.id != *to);
    if let Some(to) = to.filter(|to| failed.exit != exit::UNKNOWN && is_unknown(to)) {
        failed.message = format!("there is no node {to}: `quorate members` lists them");
        failed.is_unanswered = false;
    }
    Err(failed)
}

fn print_leader(common: &Common, leader: &Leader, term: u64) -> Result<(), Failed> {
    if common.json() {
        return print_line(json!({ "leader": leader, "term": term }));
    }
    print_line(format_args!("n{}  {}  term {term}", leader.id, leader.address))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn half_a_replacement_says_which_half_and_how_to_go_on() {
        let line = add_line(NodeId(3), "c:1", "c:2");
        let failed = only_removed(
            Failed::new(exit::UNREACHABLE, "no_leader", "no leader"),
            NodeId(3),
            &line,
        );
        assert_eq!(failed.exit, exit::UNREACHABLE);
        assert_eq!(
            failed.message,
            "no leader. n3 is removed, and not added again: run quorate member add 3 --peer c:1 --client c:2"
        );
    }
}
