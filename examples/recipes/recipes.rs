//! Nine common jobs. `docs/recipes.md` explains them, and shows their Python versions.
//!
//! `cargo run --example recipes` tries each on the empty cluster that `QUORATE_ENDPOINTS` names.

use std::time::{Duration, UNIX_EPOCH};

use quorate_client::{Builder, Client, Error, Expect, Held, LockError, Relation, Store, Txn, View};
use tokio::sync::watch;
use tokio::time::sleep;

// begin: configuration
#[derive(Default, serde::Deserialize)]
struct Settings {
    limit: u32,
}

async fn follow_settings(client: &Client, apply: impl Fn(Settings)) -> Result<(), Error> {
    let mut view = client.view("config/app");
    view.ready().await?;
    loop {
        view.changed().await; // returns at once the first time
        match view.get_json("config/app") {
            Ok(settings) => apply(settings.unwrap_or_default()),
            Err(error) => eprintln!("the settings stay as they were: {error}"),
        }
    }
}
// end: configuration

// begin: rate-limit
async fn is_allowed(store: &Store, user: &str) -> Result<bool, Error> {
    let window = Duration::from_secs(60);
    let count = store.increment_with_ttl(format!("rate/{user}"), 1, window).await?;
    Ok(count <= 100)
}
// end: rate-limit

// begin: ledger
/// Returns false if the money is lacking. After an error, call it again with the same id.
async fn pay(store: &Store, id: &str, from: &str, to: &str, amount: i64) -> Result<bool, Error> {
    let receipt = format!("payment/{id}");
    let once = Txn::new().if_absent(&receipt).put(&receipt, "");
    let credit = once.increment(format!("account/{to}"), amount);
    loop {
        let mut error = match store.spend(format!("account/{from}"), amount, credit.clone()).await {
            Ok(spent) => return Ok(!spent.is_short), // paid now, or earlier
            Err(error) if error.is_certain() => return Err(error),
            Err(unknown) => unknown,
        };
        // Settle this attempt, so that it cannot pay after the next one was refused.
        while error.may_resolve() {
            let Err(next) = store.client().resolve(&error).await else { break };
            error = next;
        }
    }
}
// end: ledger

// begin: worker
async fn work(client: &Client, send: impl AsyncFn(&[u8]) -> std::io::Result<()>) -> Error {
    let mails = client.queue("mails").max_attempts(5).dead("mails-failed");
    loop {
        match mails.take().await {
            Ok(mail) => {
                if let Err(error) = send(mail.value()).await {
                    // If this fails too, the mail returns when its claim expires.
                    mail.fail(error).await.ok();
                } else if let Err(error) = mail.acknowledge().await {
                    eprintln!("the mail may be sent again: {error}");
                }
            }
            Err(error) if error.may_retry() => sleep(Duration::from_secs(1)).await,
            Err(error) => return error,
        }
    }
}
// end: worker

// begin: registration
async fn serve(client: &Client, address: &str, server: impl Future) -> Result<(), Error> {
    let key = format!("services/mail/{address}");
    let registration = client.register(key, address, Duration::from_secs(10)).await?;
    server.await;
    registration.release().await
}

/// Make the view once, with `client.view("services/mail/")`, and wait for its `ready()`.
fn addresses(services: &View) -> Vec<String> {
    services.entries().values().filter_map(|entry| entry.text()).map(String::from).collect()
}
// end: registration

// begin: election
async fn lead(client: &Client, name: &str) -> Error {
    let work = async |leading: &Held| -> Result<(), LockError> {
        // The cluster checks the leadership in the same step, so a former leader queues nothing.
        let guard = Txn::new().if_held(leading);
        while client.queue("mails").put_if("digest", guard.clone()).await?.number.is_some() {
            sleep(Duration::from_secs(60)).await;
        }
        Ok(())
    };
    loop {
        match client.election("scheduler").try_run(name, work).await {
            Err(LockError::Client(why)) if why.is_certain() && !why.may_retry() => return why,
            _ => sleep(Duration::from_secs(1)).await, // lost, or an outage: campaign again
        }
    }
}
// end: election

// begin: scheduled-job
/// Queues one report in each period, however many programs run this.
async fn schedule_reports(store: &Store, seconds: u64) {
    let now = || UNIX_EPOCH.elapsed().unwrap_or_default();
    loop {
        let period = now().as_secs() / seconds;
        let once = Txn::new()
            .if_number("scheduled", Relation::Less, period.cast_signed())
            .put("scheduled", period.to_string())
            .enqueue("reports", period.to_string());
        let attempt = async {
            let _ = store.put_if("scheduled", Expect::Absent, "0").await?;
            store.transaction(once).await
        };
        if let Err(error) = attempt.await {
            eprintln!("trying again: {error}"); // the condition makes that safe
            sleep(Duration::from_secs(1)).await;
        } else {
            sleep(Duration::from_secs((period + 1) * seconds).saturating_sub(now())).await;
        }
    }
}
// end: scheduled-job

// begin: login-sessions
/// Starts a session that ends after 30 minutes without use.
async fn log_in(store: &Store, session: &str, user: &str) -> Result<(), Error> {
    store.put_with_ttl(format!("login/{session}"), user, Duration::from_secs(1800)).await?;
    Ok(())
}

/// Returns the session's user, and restarts its 30 minutes.
async fn user_of(store: &Store, session: &str) -> Result<Option<String>, Error> {
    let Some(entry) = store.get(format!("login/{session}")).await? else { return Ok(None) };
    let still_exists = store.touch(&entry.key).await?;
    Ok(entry.text().filter(|_| still_exists).map(String::from))
}
// end: login-sessions

// begin: unique-index
/// Sets a user's address. Returns false if another user has it.
async fn set_email(store: &Store, user: &str, email: &str) -> Result<bool, Error> {
    let record = format!("user/{user}");
    let index = format!("email/{email}");
    loop {
        if let Some(owner) = store.get(&index).await? {
            return Ok(owner.text() == Some(user));
        }
        let old = store.get(&record).await?;
        let revision = old.as_ref().map_or(0, |old| old.mod_revision);
        let mut txn = Txn::new().if_absent(&index).if_mod_revision(&record, revision);
        if let Some(old) = old {
            txn = txn.delete(format!("email/{}", old.text().unwrap_or_default()));
        }
        if store.transaction(txn.put(&record, email).put(&index, user)).await?.succeeded {
            return Ok(true);
        }
    }
}
// end: unique-index

type Checked = Result<(), Box<dyn std::error::Error>>;

#[tokio::main]
async fn main() -> Checked {
    let client = Builder::from_env().deadline(Duration::from_secs(60)).connect().await?;
    check_configuration(&client).await?;
    check_rate_limit(&client.store()).await?;
    check_ledger(&client.store()).await?;
    check_worker(&client).await?;
    check_registration(&client).await?;
    check_election(&client).await?;
    check_scheduled_job(&client).await?;
    check_login_sessions(&client.store()).await?;
    check_unique_index(&client.store()).await?;
    println!("all nine recipes keep their promises");
    Ok(client.close().await?)
}

async fn check_configuration(client: &Client) -> Checked {
    let (sender, mut limit) = watch::channel(0);
    let check = async {
        for value in [r#"{"limit": "many"}"#, r#"{"limit": 20}"#] {
            client.put("config/app", value).await?;
        }
        limit.wait_for(|limit| *limit == 20).await?;
        Ok(())
    };
    let apply = |settings: Settings| _ = sender.send_replace(settings.limit);
    tokio::select! {
        ended = follow_settings(client, apply) => panic!("{ended:?}"),
        checked = check => checked,
    }
}

async fn check_rate_limit(store: &Store) -> Checked {
    let mut calls = tokio::task::JoinSet::new();
    for store in vec![store.clone(); 120] {
        calls.spawn(async move { is_allowed(&store, "ann").await });
    }
    let answers = calls.join_all().await;
    assert_eq!(answers.iter().filter(|answer| **answer == Ok(true)).count(), 100);
    assert!(store.get("rate/ann").await?.is_some_and(|counter| counter.lease != 0));
    Ok(())
}

async fn check_ledger(store: &Store) -> Checked {
    store.put("account/ann", "59").await?;
    assert!(pay(store, "1", "ann", "bob", 50).await?);
    assert!(pay(store, "1", "ann", "bob", 50).await?, "a repeat is reported as paid");
    assert!(!pay(store, "2", "ann", "bob", 50).await?);
    let accounts = store.scan("account/").all().await?;
    assert_eq!(Vec::from_iter(accounts.iter().filter_map(|account| account.number())), [9, 50]);
    Ok(())
}

async fn check_worker(client: &Client) -> Checked {
    let send = async |mail: &[u8]| match mail {
        b"bad" => Err(std::io::Error::other("no such address")),
        _ => Ok(()),
    };
    let check = async {
        client.queue("mails").put("bad").await?;
        client.queue("mails").put("good").await?;
        let failed = client.queue("mails-failed").take().await?;
        assert_eq!(failed.value(), "bad");
        assert_eq!(client.queue("mails").count().await?, (0, 0));
        Ok(failed.acknowledge().await?)
    };
    tokio::select! {
        error = work(client, send) => Err(error.into()),
        checked = check => checked,
    }
}

async fn check_registration(client: &Client) -> Checked {
    let mut services = client.view("services/mail/");
    services.ready().await?;
    let until_listed = async {
        while addresses(&services) != ["10.0.0.7:25"] {
            services.changed().await;
        }
    };
    serve(client, "10.0.0.7:25", until_listed).await?;
    assert_eq!(client.store().scan("services/mail/").all().await?, []);
    Ok(())
}

async fn check_election(client: &Client) -> Checked {
    let check = async {
        let mut leaders = client.election("scheduler").leaders();
        while leaders.changed().await?.is_none() {}
        client.queue("mails").take().await?.acknowledge().await?;
        while client.election("scheduler").candidates().await?.len() < 2 {
            sleep(Duration::from_millis(50)).await;
        }
        assert_eq!(client.queue("mails").count().await?, (0, 0), "only the leader queues");
        Ok(())
    };
    tokio::select! {
        error = lead(client, "one") => Err(error.into()),
        error = lead(client, "other") => Err(error.into()),
        checked = check => checked,
    }
}

async fn take_two_reports(client: &Client) -> Result<Vec<Vec<u8>>, LockError> {
    let mut periods = Vec::new();
    for _ in 0..2 {
        let report = client.queue("reports").take().await?;
        periods.push(report.value().to_vec());
        report.acknowledge().await?;
    }
    Ok(periods)
}

async fn check_scheduled_job(client: &Client) -> Checked {
    let store = client.store();
    let check = async {
        let mut periods: Vec<Vec<u8>> = tokio::select! {
            () = schedule_reports(&store, 1) => panic!("a scheduler has ended"),
            taken = take_two_reports(client) => taken?,
        };
        periods.extend(take_two_reports(client).await?); // from the remaining scheduler
        assert!(periods.is_sorted_by(|a, b| a < b), "no period gets two reports");
        Ok(())
    };
    tokio::select! {
        () = schedule_reports(&store, 1) => panic!("a scheduler has ended"),
        checked = check => checked,
    }
}

async fn check_login_sessions(store: &Store) -> Checked {
    log_in(store, "7f3a", "ann").await?;
    let before = store.get("login/7f3a").await?.ok_or("the session is missing")?;
    assert_eq!(user_of(store, "7f3a").await?.as_deref(), Some("ann"));
    let after = store.get("login/7f3a").await?.ok_or("the session is missing")?;
    assert!(after.lease != 0 && after.mod_revision > before.mod_revision);
    store.delete("login/7f3a").await?;
    assert_eq!(user_of(store, "7f3a").await?, None);
    Ok(())
}

async fn check_unique_index(store: &Store) -> Checked {
    let email = "a@example.org";
    let (ann, bob) =
        tokio::try_join!(set_email(store, "ann", email), set_email(store, "bob", email))?;
    assert_ne!(ann, bob, "exactly one user gets the address");
    let (winner, loser) = if ann { ("ann", "bob") } else { ("bob", "ann") };
    assert!(set_email(store, winner, email).await?);
    assert!(set_email(store, winner, "b@example.org").await?);
    assert!(set_email(store, loser, email).await?, "the old address is free again");
    Ok(())
}
