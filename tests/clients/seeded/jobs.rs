//! All programs put jobs into one queue, and work on them. Each job must be acknowledged once or
//! end in the dead-letter queue, never both or neither.

use std::cell::{Cell, RefCell};
use std::collections::BTreeSet;
use std::time::Duration;

use serde_json::{Value, json};
use tokio::time::sleep;

use super::checks::SOON;
use super::each;
use super::program::Program;

const QUEUE: &str = "jobs";
const MAX_ATTEMPTS: u64 = 2;

/// The pause of a worker after each look at the queue.
const PACE: Duration = Duration::from_millis(300);

/// How many jobs a program adds in one phase. They fail 0, 1 and 2 times, so the last one dies.
const JOBS_OF_A_PHASE: usize = 3;

/// What one program has done with the queue.
#[derive(Default)]
pub(super) struct Jobs {
    /// The jobs that it has added. Each name ends with how many attempts fail.
    added: RefCell<Vec<String>>,
    /// The jobs that it has taken, each with the number of the attempt.
    taken: RefCell<Vec<(String, u64)>>,
    acknowledged: RefCell<Vec<String>>,
}

pub(super) fn options() -> Value {
    json!(["queue options", {"retry_delay": 1_000, "max_attempts": MAX_ATTEMPTS, "dead": "dead"}])
}

/// Empties the queue, and then judges the fate of each job.
pub(super) async fn finish(all: &[Program<'_>]) {
    let judge = &all[0];
    let is_over = Cell::new(false);
    let count = async || judge.admin.queue(QUEUE).count().await.unwrap().0;
    if count().await > 0 {
        tokio::join!(each(all, |it| it.work_until(&is_over, 0)), async {
            // A claim whose worker has lost it stays for ten seconds.
            if !judge.becomes_true(5 * SOON, async || count().await == 0).await {
                judge.report(&format!("{} jobs stay in the queue of all clients", count().await));
            }
            is_over.set(true);
        });
    }
    each(all, Program::check_jobs).await;
    let mut attempts = BTreeSet::new();
    for program in all {
        for attempt in program.jobs.taken.take() {
            if !(1..=MAX_ATTEMPTS).contains(&attempt.1) || !attempts.insert(attempt.clone()) {
                program.report(&format!("it got a repeated or forbidden attempt: {attempt:?}"));
            }
        }
    }
}

impl Program<'_> {
    /// Adds the jobs of a phase, and works until the phase is over.
    pub(super) async fn add_jobs_and_work(&self, is_over: &Cell<bool>) {
        self.work_until(is_over, JOBS_OF_A_PHASE).await;
    }

    async fn work_until(&self, is_over: &Cell<bool>, new_jobs: usize) {
        let mut failures = 0..new_jobs;
        while !is_over.get() || !failures.is_empty() {
            if let Some(failures) = failures.next() {
                self.add_job(failures).await;
            }
            // A claim may outlast its lease, and then the job goes to the next worker.
            if let Err(error) = self.work().await
                && !["lost", "not executed: timeout"].contains(&error.as_str())
            {
                self.report(&format!("its work on the queue failed needlessly: {error}"));
            }
            sleep(PACE).await;
        }
    }

    async fn add_job(&self, failures: usize) {
        let job = format!("{}/{}/{failures}", self.name, self.jobs.added.borrow().len());
        match self.does(json!(["enqueue", QUEUE, job])).await {
            Ok(_) => self.jobs.added.borrow_mut().push(job),
            Err(error) => self.report(&format!("it could not add {job}: {error}")),
        }
    }

    /// Makes one attempt at the first free job, if there is one.
    async fn work(&self) -> Result<(), String> {
        let Value::String(job) = self.does(json!(["try take", QUEUE])).await? else {
            return Ok(());
        };
        let attempt = self.does(json!(["attempts"])).await?.as_u64().unwrap();
        self.jobs.taken.borrow_mut().push((job.clone(), attempt));
        let failures: u64 = job.rsplit('/').next().unwrap().parse().unwrap();
        if attempt <= failures {
            let step = if failures == 1 { "give back" } else { "fail" };
            return self.does(json!([step])).await.map(drop);
        }
        self.does(json!(["acknowledge", format!("done/{job}")])).await?;
        self.jobs.acknowledged.borrow_mut().push(job);
        Ok(())
    }

    async fn check_jobs(&self) {
        let store = self.admin.store();
        let dead = store.scan("queue/dead/").all().await.unwrap();
        let effects = async |job: &str| {
            store.get(format!("done/{job}")).await.unwrap().map_or(0, |entry| entry.version)
        };
        for job in self.jobs.added.take() {
            let done = effects(&job).await;
            let deaths = dead.iter().filter(|item| item.value == job).count();
            if !matches!((done, deaths), (1, 0) | (0, 1)) {
                self.report(&format!("{job} was done {done} times, and is dead {deaths} times"));
            }
        }
        for job in self.jobs.acknowledged.take() {
            if effects(&job).await != 1 {
                self.report(&format!("its acknowledgement of {job} did not count once"));
            }
        }
    }
}
