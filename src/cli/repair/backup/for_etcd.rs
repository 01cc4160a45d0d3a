//! `backup save --format etcd`: saves a snapshot that etcd's own tools restore.

use std::io::{self, Write};
use std::path::Path;
use std::time::Duration;

use quorate_backup::encryption::Recipients;
use quorate_backup::etcd_snapshot::{Input, Snapshot};
use quorate_backup::spool::Spool;
use quorate_client::last_copy::Label;
use quorate_etcd::file::{EtcdFile, locks_out_root};
use quorate_etcd::messages::{Empty, SnapshotResponse};
use quorate_net::retry::Rounds;
use quorate_state::kv::backup::Head;
use quorate_state::kv::users::ROOT;
use quorate_tools::grpc::{GrpcClient, Refused, Responses, silent};
use tokio::time::{sleep, timeout};

use super::earlier_file::{self, Otherwise};
use super::{begin, name};
use crate::cli::args::Common;
use crate::cli::shared::connect::{copy_target, run};
use crate::cli::shared::out_file::OutFile;
use crate::cli::shared::output::{Failed, warn};

/// A node sorts its keys before it sends the first byte.
const SILENCE: Duration = Duration::from_secs(60);

pub(super) fn save(
    common: &Common,
    path: &Path,
    recipients: &Recipients,
) -> Result<(OutFile, Head), Failed> {
    let mut out = begin(common, path)?;
    let failed = |error| Failed::file(&name(path), &error);
    let input = match out.emptied().map_err(failed)?.filter(|_| recipients.is_empty()) {
        Some(file) => {
            run(download(common, path, file))?;
            Input::File(file.try_clone().map_err(failed)?, file.metadata().map_err(failed)?.len())
        }
        // Bytes in a pipe cannot be taken back, and encrypted ones cannot be verified.
        None => {
            let mut spool = Spool::new(&std::env::temp_dir());
            run(download(common, path, &mut spool))?;
            Input::Spool(spool)
        }
    };
    let (snapshot, outline) = Snapshot::read(common, path, input, 0)?;
    let head = snapshot.head(&outline);
    earlier_file::protect(common, (path, &out), &head, Otherwise::SetAside)?;
    unspool(snapshot.file.source(), &head, &mut out, recipients).map_err(failed)?;
    for text in left_out(&snapshot.file) {
        warn(common.json(), &text);
    }
    Ok((out, head))
}

async fn download(common: &Common, path: &Path, to: &mut impl Write) -> Result<(), Failed> {
    let cluster = copy_target(common)?;
    let failed = |refused: Refused| cluster.failed(&refused);
    let mut rounds = Rounds::within(Duration::from_millis(common.timeout_ms));
    let (mut piece, mut responses) = loop {
        // This finds a node of the right cluster, and of a version that writes etcd's format.
        cluster.report().await?;
        let refused = match first_piece(&cluster.client).await {
            Ok(begun) => break begun,
            Err(refused) => refused,
        };
        let Some(pause) = rounds.next_pause().filter(|_| refused.is_retryable()) else {
            return Err(failed(refused).into());
        };
        cluster.client.leave();
        sleep(pause).await;
    };
    while let Some(SnapshotResponse { blob, .. }) = piece {
        to.write_all(&blob).map_err(|error| Failed::file(&name(path), &error))?;
        piece = next_piece(&mut responses).await.map_err(failed)?;
    }
    Ok(())
}

async fn first_piece(node: &GrpcClient) -> Result<(Option<SnapshotResponse>, Responses), Refused> {
    let mut responses = node.open("/etcdserverpb.Maintenance/Snapshot", &Empty {}, true).await?;
    Ok((next_piece(&mut responses).await?, responses))
}

async fn next_piece(responses: &mut Responses) -> Result<Option<SnapshotResponse>, Refused> {
    timeout(SILENCE, responses.next()).await.unwrap_or_else(|_| Err(silent()))
}

fn unspool(
    input: &Input,
    head: &Head,
    out: &mut OutFile,
    recipients: &Recipients,
) -> io::Result<()> {
    let Input::Spool(spool) = input else { return Ok(()) };
    let mut out = recipients.encrypt_backup(out, Label::of(head))?;
    io::copy(&mut spool.read()?, &mut out)?;
    out.finish().map(drop)
}

fn quoted(names: &[&String]) -> String {
    names.iter().map(|name| format!("{name:?}")).collect::<Vec<_>>().join(", ")
}

/// Warnings about what etcd cannot take over from the snapshot.
fn left_out(file: &EtcdFile<Input>) -> Vec<String> {
    let access = &file.access;
    let mut texts = vec![
        "etcd has no sessions: Quorate's own clients cannot retry their writes on etcd".to_owned(),
    ];
    let tokens: Vec<_> = access.tokens().map(|(_, stored)| &stored.token.name).collect();
    if !tokens.is_empty() {
        texts.push(format!("etcd cannot store the tokens {}", quoted(&tokens)));
    }
    let users = access.users().users.iter();
    let unusable =
        users.filter(|(_, user)| user.password.as_ref().is_some_and(|it| it.bcrypt.is_none()));
    let unusable: Vec<_> = unusable.map(|(name, _)| name).collect();
    if !unusable.is_empty() {
        texts.push(format!(
            "etcd cannot check the passwords of {}: run `etcdctl user passwd` for each",
            quoted(&unusable)
        ));
    }
    if locks_out_root(access) {
        let step = if access.users().users.contains_key(ROOT) { "passwd" } else { "add" };
        texts.push(format!(
            "etcd will ask for a login, but root cannot log in there. Run `etcdctl user {step} \
             root` and `etcdctl user grant-role root root` on this cluster, and save again"
        ));
    }
    texts
}
