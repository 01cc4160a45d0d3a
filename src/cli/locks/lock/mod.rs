//! `lock`, `elect` and `observe`: run a command on one machine at a time, and show the leader.

use std::time::Duration;

use quorate_client::{Client, Contender, Held, Lock, lease_clock};
use quorate_tools::text::{escape, shell_word};
use serde_json::{Map, Value};
use signal_hook::consts::{SIGINT, SIGTERM};
use tokio::time::timeout;

use crate::cli::args::{Common, ElectArgs, LockArgs};
use crate::cli::shared::connect::builder;
use crate::cli::shared::job::StopSignals;
use crate::cli::shared::output::{Failed, exit, insert_bytes, is_read, print_line, print_list};
use once::Once;

mod job;
mod list_all;
mod once;

/// How long a waiter that gives up tries to leave the lock's queue. Long enough for a failover.
const LEAVING: Duration = Duration::from_secs(3);

/// Runs `quorate lock`.
///
/// # Errors
/// The job's exit code, or 75 if the lock was not acquired in time or was lost.
pub async fn lock(common: &Common, args: &LockArgs) -> Result<(), Failed> {
    let Some(name) = &args.name else { return list_all::list(common) };
    let started = lease_clock();
    let mut endings = StopSignals::listen();
    let client = unless_ended(&mut endings, builder(common)?.connect()).await?;
    let mut lock = client.lock(name).slots(args.slots);
    if let Some(ttl) = args.ttl {
        lock = lock.ttl(Duration::from_millis(ttl));
    }
    if let Some(holder) = &args.holder {
        lock = lock.holder(holder.clone());
    }
    if args.list {
        return unless_ended(&mut endings, list(common, &lock)).await;
    }
    if args.last_run {
        return unless_ended(&mut endings, once::print_last_run(common, &client, &lock, name))
            .await;
    }
    let once =
        wait(&client, &mut endings, Once::start(common, &client, name, args, started)).await?;
    let ask = async {
        if let Some(once) = &once
            && once.is_done().await?
        {
            return Ok(Turn::NotNeeded);
        }
        let held = match args.wait {
            Some(wait) => lock.acquire_within(Duration::from_millis(wait)).await?,
            None => Some(lock.acquire().await?),
        };
        Ok::<_, Failed>(match (held, &once) {
            (Some(held), _) => Turn::Held(Box::new(held)),
            // The holder may only be finding out the same.
            (None, Some(once)) if once.is_done().await.is_ok_and(|is_done| is_done) => {
                Turn::NotNeeded
            }
            (None, _) => Turn::Missed,
        })
    };
    let done = match wait(&client, &mut endings, ask).await? {
        Turn::Held(held) => work(common, *held, &mut endings, &args.command, once.as_ref()).await,
        Turn::NotNeeded => Ok(()),
        Turn::Missed => return Err(missed(&client, name).await),
    };
    let _ = client.close().await;
    done
}

/// How the wait for a lock has ended.
enum Turn {
    Held(Box<Held>),
    /// The job has already run in this period.
    NotNeeded,
    /// `--wait` is over.
    Missed,
}

/// Leaves the queue, and says why the lock was not acquired.
async fn missed(client: &Client, name: &str) -> Failed {
    let (name, word) = (escape(name.as_bytes()), shell_word(name));
    let text = if leave(client).await {
        format!("somebody else has the lock \"{name}\": `quorate lock {word} --list`")
    } else {
        format!("the lock \"{name}\" was not acquired in time, and no node answers")
    };
    Failed::new(exit::OVERLOADED, "locked", text)
}

/// Runs `quorate elect`.
///
/// # Errors
/// The same as [`lock`].
pub async fn elect(common: &Common, args: &ElectArgs) -> Result<(), Failed> {
    let mut endings = StopSignals::listen();
    let client = unless_ended(&mut endings, builder(common)?.connect()).await?;
    let mut election = client.election(&args.name);
    if let Some(ttl) = args.ttl {
        election = election.ttl(Duration::from_millis(ttl));
    }
    let held = wait(&client, &mut endings, election.campaign(args.value.clone())).await?;
    let done = work(common, held, &mut endings, &args.command, None).await;
    let _ = client.close().await;
    done
}

/// Runs `quorate observe`.
///
/// # Errors
/// If the election may not be read, or standard output cannot be written.
pub async fn observe(common: &Common, name: &str) -> Result<(), Failed> {
    let client = builder(common)?.sessionless(true).connect().await?;
    let mut leaders = client.election(name).leaders();
    while is_read() {
        match leaders.changed().await? {
            Some(leader) if common.json() => {
                let mut map = Map::new();
                map.insert("fence".to_owned(), leader.fence.into());
                insert_bytes(&mut map, "value", &leader.value);
                print_line(Value::from(map))?;
            }
            Some(leader) => print_line(escape(&leader.value))?,
            None if common.json() => print_line("null")?,
            None => print_line("")?,
        }
    }
    Ok(())
}

/// Waits for the lock or for leadership. Leaves the queue if a signal or an error comes first.
async fn wait<T, E: Into<Failed>>(
    client: &Client,
    endings: &mut StopSignals,
    turn: impl Future<Output = Result<T, E>>,
) -> Result<T, Failed> {
    let turn = unless_ended(endings, turn).await;
    if turn.is_err() {
        leave(client).await;
    }
    turn
}

/// Runs `work` until a signal cancels it. Signals have priority, so no job starts after one.
async fn unless_ended<T, E: Into<Failed>>(
    endings: &mut StopSignals,
    work: impl Future<Output = Result<T, E>>,
) -> Result<T, Failed> {
    tokio::select! {
        biased;
        // Scripts rely on 130 for SIGTERM, too.
        number = endings.next() => Err(Failed::silent(128 + if number == SIGTERM { SIGINT } else { number })),
        done = work => done.map_err(Into::into),
    }
}

/// Closes the session, after the abandoned queue entry is released. Returns false if no node
/// answers.
async fn leave(client: &Client) -> bool {
    matches!(timeout(LEAVING, client.clone().close()).await, Ok(Ok(())))
}

/// Runs the job, or waits for a signal if there is no job. Then releases the lock.
async fn work(
    common: &Common,
    held: Held,
    endings: &mut StopSignals,
    command: &[String],
    once: Option<&Once<'_>>,
) -> Result<(), Failed> {
    let done = match (command.split_first(), once) {
        (Some((program, words)), Some(once)) => once.run(&held, endings, program, words).await,
        (Some((program, words)), None) => job::run(common, &held, endings, program, words).await,
        (None, _) => hold(&held, endings).await,
    };
    let released = held.finish().await;
    done.and(released.map_err(|_| lost("the lock was lost")))
}

async fn list(common: &Common, lock: &Lock) -> Result<(), Failed> {
    print_list(common, "contenders", &lock.contenders().await?, as_json, in_words)
}

fn as_json(Contender { value, fence, lease, holds, .. }: &Contender) -> Value {
    let mut object = Map::new();
    object.insert("fence".to_owned(), (*fence).into());
    object.insert("lease".to_owned(), (*lease).into());
    object.insert("holds".to_owned(), (*holds).into());
    insert_bytes(&mut object, "holder", value);
    object.into()
}

fn in_words(Contender { value, fence, lease, holds, .. }: &Contender) -> String {
    let does = if *holds { "holds" } else { "waits" };
    format!(
        "{does}  {}  fence {fence}  lease {}",
        escape(value),
        crate::cli::locks::lease::named(*lease)
    )
}

/// Prints the fencing token, and holds the lock until a signal arrives or the lock is lost.
async fn hold(held: &Held, endings: &mut StopSignals) -> Result<(), Failed> {
    print_line(held.fence())?;
    tokio::select! {
        number = endings.next() => match number {
            SIGINT | SIGTERM => Ok(()),
            _ => Err(Failed::silent(128 + number)),
        },
        () = held.lost() => Err(lost("the lock was lost")),
    }
}

fn lost(text: &str) -> Failed {
    Failed::new(exit::OVERLOADED, "lost", text)
}
