// The manual's nine jobs in TypeScript. `main` runs each against QUORATE_ENDPOINTS, and checks it.

import assert from "node:assert/strict";
import { randomUUID } from "node:crypto";
import { setTimeout as sleep } from "node:timers/promises";

import { Client, NotExecuted, Txn, Unknown } from "quorate-client";

// begin: configuration
type Config = { limit: number };

/** Returns a function that gives the current configuration without a request, also in an outage. */
async function followConfig(db: Client): Promise<() => Config> {
  const view = await db.view({ prefix: "config/", deadline: Infinity });
  return () => view.get("config/app")?.json() ?? { limit: 10 };
}
// end: configuration

// begin: rate-limit
/** Allows each user 100 requests in the 60 seconds from their first. */
async function isAllowed(db: Client, user: string): Promise<boolean> {
  const requests = await db.increment(`rate/${user}`, 1, { ttl: 60_000 });
  return requests <= 100;
}
// end: rate-limit

// begin: ledger
/** Pays at most once for each id. Returns false if the balance is too small. */
async function pay(db: Client, id: string, from: string, to: string, amount: number) {
  const receipt = `payment/${id}`;
  const credit = new Txn().ifAbsent(receipt).put(receipt, "").increment(`account/${to}`, amount);
  let unsettled: Unknown | null = null;
  for (;;) {
    try {
      // An earlier attempt must not pay after the next one was refused.
      if (unsettled) await db.resolve(unsettled);
      unsettled = null;
      await db.spend(`account/${from}`, amount, credit);
      return true;
    } catch (error) {
      // From `resolve`, an unknown outcome means that the cluster has no record.
      if (error instanceof Unknown) unsettled = unsettled ? null : error;
      else if (!(error instanceof NotExecuted)) throw error;
      else if (error.code === "condition_failed") return true; // an earlier attempt has paid
      else if (error.code === "insufficient_balance") return false;
      else if (!error.mayRetry) throw error;
      await sleep(100);
    }
  }
}
// end: ledger

// begin: worker
/** Sends mails until the signal is aborted, and then throws its reason. */
async function work(db: Client, send: (mail: string) => Promise<void>, signal: AbortSignal) {
  const mails = db.queue("mails", { maxAttempts: 5, dead: "mails-failed" });
  await mails.work(async (mail) => {
    await send(mail.text); // this may happen twice
    return new Txn().increment("sent"); // this happens once
  }, { signal });
}
// end: worker

// begin: registration
/** Lists this server while `serve` runs, and gives it the addresses of all that are listed. */
async function listed(db: Client, address: string, serve: (all: () => string[]) => Promise<void>) {
  await using _entry = await db.register(`services/mail/${address}`, address, { ttl: 10_000 });
  await using servers = await db.view({ prefix: "services/mail/", deadline: Infinity });
  await serve(() => servers.entries().map((entry) => entry.text));
}
// end: registration

// begin: election
/** Queues a mail each minute while it leads, until the signal is aborted. Then it throws. */
async function lead(db: Client, me: string, signal: AbortSignal) {
  for (;;) {
    await using leading = await db.election("scheduler").campaign(me, { signal });
    while (!leading.isLost) {
      // `ifHeld` stops a leader that was deposed and has not noticed yet.
      const whileLeading = new Txn().ifHeld(leading);
      await db.queue("mails").put("digest", whileLeading).catch(console.error);
      const either = AbortSignal.any([signal, leading.signal]);
      await sleep(60_000, undefined, { signal: either }).catch(() => signal.throwIfAborted());
    }
  }
}
// end: election

// begin: scheduled-job
/** Queues one report in each period, however many programs run this. Throws when aborted. */
async function scheduleReports(db: Client, ms: number, signal: AbortSignal) {
  for (;;) {
    const period = Math.floor(Date.now() / ms);
    const once = new Txn().ifValue("scheduled", period, "<").put("scheduled", `${period}`);
    let next = (period + 1) * ms;
    try {
      await db.putIf("scheduled", "0", null); // creates the key if it is absent
      await db.transaction(once.enqueue("reports", `${period}`).otherwise());
    } catch (error) {
      console.error("trying again:", error); // the condition makes that safe
      next = Date.now() + 1000;
    }
    await sleep(Math.max(next - Date.now(), 0), undefined, { signal });
  }
}
// end: scheduled-job

// begin: login-sessions
/** Starts a session that ends after 30 minutes without use. */
async function logIn(db: Client, session: string, user: string) {
  await db.put(`login/${session}`, user, { ttl: 1_800_000 });
}

/** Returns the session's user, and restarts its 30 minutes. */
async function userOf(db: Client, session: string): Promise<string | null> {
  const entry = await db.get(`login/${session}`);
  return entry && (await db.touch(entry.key)) ? entry.text : null;
}
// end: login-sessions

// begin: unique-index
/** Sets a user's address. Returns false if another user has it. */
async function setEmail(db: Client, user: string, email: string): Promise<boolean> {
  const [record, index] = [`user/${user}`, `email/${email}`];
  for (;;) {
    const owner = await db.get(index);
    if (owner) return owner.text === user;
    const old = await db.get(record);
    const txn = new Txn().ifAbsent(index).ifUnchanged(record, old?.modRevision ?? 0);
    if (old) txn.delete(`email/${old.text}`);
    txn.put(record, email).put(index, user);
    if ((await db.transaction(txn.otherwise())).succeeded) return true;
  }
}
// end: unique-index

async function until(condition: () => boolean | Promise<boolean>) {
  const limit = performance.now() + 60_000;
  while (!(await condition())) {
    assert.ok(performance.now() < limit, `never true: ${condition}`);
    await sleep(20);
  }
}

/** Runs a task until the check has passed. */
async function during(task: (signal: AbortSignal) => Promise<unknown>, check: () => Promise<void>) {
  const stop = new AbortController();
  const running = assert.rejects(task(stop.signal), { name: "AbortError" });
  await check().finally(() => stop.abort());
  await running;
}

async function main() {
  await using db = new Client();
  const id = randomUUID();
  const numberAt = async (key: string) => Number((await db.get(key))?.text ?? 0);

  const config = await followConfig(db);
  await db.put("config/app", JSON.stringify({ limit: 20 }));
  await until(() => config().limit === 20);

  const answers = await Promise.all(Array.from({ length: 120 }, () => isAllowed(db, id)));
  assert.equal(answers.filter(Boolean).length, 100);
  assert.notEqual((await db.get(`rate/${id}`))?.lease, 0);

  const [ann, bob] = [`ann-${id}`, `bob-${id}`];
  await db.put(`account/${ann}`, "59");
  const payFifty = (number: number) => pay(db, `${id}-${number}`, ann, bob, 50);
  assert.deepEqual(await Promise.all([1, 1, 2].map(payFifty)), [true, true, false]);
  assert.deepEqual([await numberAt(`account/${ann}`), await numberAt(`account/${bob}`)], [9, 50]);

  const mails = db.queue("mails");
  const { items } = await mails.count();
  const onlyOneQueues = async () => {
    await until(async () => (await db.election("scheduler").candidates()).length === 2);
    await until(async () => (await mails.count()).items > items);
    assert.equal((await mails.count()).items, items + 1);
  };
  const withRival = () => during((signal) => lead(db, "b", signal), onlyOneQueues);
  await during((signal) => lead(db, "a", signal), withRival);

  const sent: string[] = [];
  const send = async (mail: string) => {
    if (mail === "bad") throw new Error("no such address");
    sent.push(mail);
  };
  await mails.put("bad");
  await mails.put(id);
  await during((signal) => work(db, send, signal), () => until(() => sent.includes(id)));

  await listed(db, id, (all) => until(() => all().includes(id)));
  assert.equal(await db.get(`services/mail/${id}`), null);

  const periods: number[] = [];
  const takeTwo = async () => {
    for (const goal = periods.length + 2; periods.length < goal; ) {
      const report = await db.queue("reports").take();
      assert.ok(report);
      periods.push(Number(report.text));
      await report.acknowledge();
    }
  };
  const scheduler = (signal: AbortSignal) => scheduleReports(db, 1000, signal);
  await during(scheduler, () => during(scheduler, takeTwo).then(takeTwo));
  assert.equal(new Set(periods).size, 4, "no period gets two reports");

  await logIn(db, id, "ann");
  const before = await db.get(`login/${id}`);
  assert.equal(await userOf(db, id), "ann");
  const after = await db.get(`login/${id}`);
  assert.ok(before && after?.lease && after.modRevision > before.modRevision);
  await db.delete(`login/${id}`);
  assert.equal(await userOf(db, id), null);

  const email = `${id}@example.org`;
  const got = await Promise.all([ann, bob].map((user) => setEmail(db, user, email)));
  assert.equal(got.filter(Boolean).length, 1);
  const [winner, loser] = got[0] ? [ann, bob] : [bob, ann];
  assert.ok(await setEmail(db, winner, email));
  assert.ok(await setEmail(db, winner, `new-${email}`));
  assert.ok(await setEmail(db, loser, email), "the old address is free again");
  console.log("all nine recipes hold");
}

await main();
