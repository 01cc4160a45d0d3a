// Counters that expire, payments, retries and registrations, beyond the shared scenarios.

import assert from "node:assert/strict";
import { test } from "node:test";

import { Client, Entry, Txn, Unknown, connect } from "../src/index.js";
import { sessionOf } from "../src/list.js";
import { eventually, scripted, setUp, together } from "./support.js";

const ttl = 600_000;
const SHORT = { code: "insufficient_balance", mayRetry: false };
const WRITES = ["increment", "queue_put", "queue_take", "transaction"];
const codeOf = (error) => error.code;
const leaseCount = async (db) => (await db.call("leases", {})).leases.length;

/** Aborts a call right after its next write has been sent, and returns its error. */
async function abortAfterSending(t, db, start) {
  const stop = new AbortController();
  const session = sessionOf.get(db);
  const call = session.call.bind(session);
  const { mock } = t.mock.method(session, "call", (name, ...rest) => {
    const answer = call(name, ...rest);
    if (WRITES.includes(name)) queueMicrotask(() => stop.abort());
    return answer;
  });
  const error = await start({ signal: stop.signal }).then(assert.fail, (reason) => reason);
  mock.restore();
  return error;
}

test("an expiring counter keeps its order and its first lease", async (t) => {
  const { db } = await setUp(t);
  const sums = await together(50, (index) => db.increment("n", 2, index % 2 ? {} : { ttl }));
  assert.deepEqual(sums, sums.map((_, index) => 2 * index + 2));
  const { leases } = await db.call("leases", {});
  assert.deepEqual(leases.map(({ lease }) => lease), [(await db.get("n")).lease]);
  await assert.rejects(db.increment("n", 1, { ttl: 60 }), RangeError);
});

test("200 concurrent payments take 200 requests, and overdraw nothing", async (t) => {
  const { db } = await setUp(t);
  await db.put("ann", "1000");
  const { mock } = t.mock.method(db, "call");
  const pay = () => db.spend("ann", 10, new Txn().increment("bob", 10));
  const outcomes = await together(200, () => pay().then((it) => it.results[0].number, codeOf));
  assert.equal(mock.callCount(), 200);
  const paid = Array.from({ length: 100 }, (_, index) => 10 * index + 10);
  assert.deepEqual(outcomes, [...paid, ...Array(100).fill(SHORT.code)]);
  assert.equal((await db.get("ann")).text, "0");
});

test("a payment runs the other branch only if a condition fails", async (t) => {
  const { db } = await setUp(t);
  await db.put("ann", "5");
  const txn = new Txn().ifAbsent("receipt").put("receipt", "first").otherwise().get("receipt");
  await assert.rejects(db.spend("ann", 6, txn), SHORT);
  assert.equal((await db.spend("ann", 5n, txn)).succeeded, true);
  const { succeeded, results } = await db.spend("ann", 0, txn);
  assert.deepEqual([succeeded, results[0].entry.text], [false, "first"]);
  assert.equal((await db.spend("ann", 0, { deadline: 30_000 })).succeeded, true);
  for (const amount of [-1, -1n, 0.5, "5"]) await assert.rejects(db.spend("ann", amount), /amount/);
});

for (const asker of ["the same client", "another client"]) {
  test(`an aborted counter or payment is resolved as its own result, by ${asker}`, async (t) => {
    const { cluster, db } = await setUp(t);
    const other = await connect(cluster.endpoints);
    t.after(() => other.close());
    const resolve = async (start) => {
      const unknown = await abortAfterSending(t, db, start);
      assert.ok(unknown instanceof Unknown);
      // This waits for the late reply.
      await db.put("later", "");
      return asker === "another client" ? other.resolve({ ...unknown }) : db.resolve(unknown);
    };
    for (const sum of [3, 6]) {
      const { number } = await resolve((options) => db.increment("ann", 3, { ...options, ttl }));
      assert.equal(number, sum);
    }
    assert.equal((await resolve((options) => db.queue("q").put("job", options))).number, 1);
    const pay = (txn) => resolve((options) => db.spend("ann", 4, txn, options));
    assert.equal((await pay(new Txn())).succeeded, true);
    await assert.rejects(pay(new Txn()), SHORT);
    const unmet = new Txn().ifAbsent("ann");
    const failed = { code: "condition_failed" };
    await assert.rejects(pay(unmet), failed);
    await assert.rejects(resolve((options) => db.transaction(unmet, options)), failed);
    await db.lock("a", (lock) => {
      return assert.rejects(resolve((options) => lock.transaction(unmet, options)), failed);
    });
    assert.equal((await pay(unmet.otherwise())).succeeded, false);
  });
}

test("counters and payments count once through a killed leader", async (t) => {
  const { cluster, db } = await setUp(t, { nodes: 3, relay: false });
  const { node } = await db.status();
  await db.put("ann", "150");
  const hits = together(200, () => db.increment("hits", 1, { ttl }));
  const pay = () => db.spend("ann", 1, new Txn().increment("bob")).catch(codeOf);
  const payments = together(200, pay);
  await cluster.kill(node);
  assert.equal((await hits).at(-1), 200);
  assert.equal((await payments).filter(({ succeeded }) => succeeded).length, 150);
  assert.deepEqual([(await db.get("ann")).text, (await db.get("bob")).text], ["0", "150"]);
});

test("entries in results are entries, and keep the protocol's field names", async (t) => {
  const { db } = await setUp(t);
  const revision = await db.put("a", "1");
  const { results } = await db.transaction(new Txn().get("b").transaction(new Txn().get("a")));
  const { entry } = results[1].results[0];
  assert.ok(entry instanceof Entry && !results[0].entry);
  assert.deepEqual([entry.text, entry.modRevision, entry.mod_revision], ["1", revision, revision]);
});

test("wrong options of a queue are refused before anything is written", async (t) => {
  const { db, all } = await scripted(t, () => false);
  for (const options of [
    { dead: "b" }, { dead: "a", maxAttempts: 1 }, { maxAttempts: 0 }, { maxAttempts: "3" },
    { retryDelay: -1 }, { retryDelay: "5s" },
  ]) {
    assert.throws(() => db.queue("a", options), /dead|maxAttempts|delay/);
  }
  await assert.rejects(db.queue("a").put("job", { delay: NaN }), /delay/);
  assert.deepEqual(all("queue_put"), []);
});

test("an item that is given back waits, and its worker has lost nothing", async (t) => {
  const lines = [];
  const { db } = await setUp(t, { log: (line) => lines.push(line) });
  const queue = db.queue("q", { retryDelay: ttl });
  await db.put("word", "no number");
  for (const fail of [
    (item) => item.release(),
    (item) => assert.rejects(item.acknowledge(new Txn().increment("word"))),
  ]) {
    await queue.put("job");
    const item = await queue.take();
    await fail(item);
    assert.deepEqual([item.wasLost, await queue.take({ wait: 0 })], [false, null]);
    assert.equal((await db.transaction(new Txn().ifHeld(item).otherwise())).succeeded, false);
  }
  assert.deepEqual([await leaseCount(db), lines.filter((line) => /lost/.test(line))], [0, []]);
});

test("a delay that was asked for in an outage holds after it", async (t) => {
  const { cluster, db } = await setUp(t);
  const queue = db.queue("q", { ttl });
  await queue.put("job");
  const item = await queue.take();
  await cluster.kill(1);
  await item.release({ delay: ttl / 2 });
  await cluster.start(1);
  await eventually(async () => (await queue.counts()).delayed === 1);
  assert.equal(await queue.take({ wait: 0 }), null);
});

test("a take that is cancelled returns its item without a delay or an attempt", async (t) => {
  const { db } = await setUp(t);
  const queue = db.queue("q", { ttl, retryDelay: ttl });
  await queue.put("job");
  const error = await abortAfterSending(t, db, (options) => queue.take(options));
  assert.equal(error.name, "AbortError");
  assert.equal((await queue.take({ wait: 20_000 })).attempts, 1);
});

test("competing workers try a bad item as often as allowed, and move it once", async (t) => {
  const moves = [];
  const { db } = await setUp(t, { log: (line) => line.includes("moved") && moves.push(line) });
  const queue = db.queue("q", { retryDelay: 0, maxAttempts: 3 });
  await together(10, (index) => queue.put(`${index}`));
  const attempts = [];
  await together(4, async () => {
    while ((await queue.count()).items > 0) {
      const item = await queue.take({ wait: 0 });
      if (item) attempts.push(item.attempts);
      await item?.release();
    }
  });
  assert.equal(attempts.sort().join(""), [1, 2, 3].map((it) => `${it}`.repeat(10)).join(""));
  assert.deepEqual([await db.queue("q/dead").count(), moves.length], [{ items: 10, taken: 0 }, 10]);
});

test("a registration waits for the cluster, and shows no gap after an outage", async (t) => {
  const { cluster, db } = await setUp(t);
  await cluster.kill(1);
  const lines = [];
  const service = new Client(cluster.endpoints, { log: (line) => lines.push(line) });
  t.after(() => service.close());
  await assert.rejects(service.register("s/b", "", { wait: 0 }), { name: "TimeoutError" });
  const entering = service.register("s/a", "here", { ttl: 6000 });
  await cluster.start(1);
  const registration = await entering;
  const first = await db.get("s/a");
  const changes = db.watch({ prefix: "s/", fromRevision: first.modRevision + 1 });
  await cluster.kill(1);
  await eventually(() => lines.some((line) => line.includes("is lost")));
  await cluster.start(1);
  const { value: { kind, entry } } = await changes.next();
  assert.deepEqual([kind, entry.createRevision], ["put", first.createRevision]);
  await registration.close();
  assert.equal(await db.get("s/a"), null);
  await eventually(async () => (await leaseCount(db)) === 0);
});

test("a registration that is cancelled, refused or closed leaves nothing", async (t) => {
  const { cluster, db } = await setUp(t);
  for (let delay = 0; delay < 20; delay += 1) {
    const signal = AbortSignal.timeout(delay);
    await db.register("a", "", { ttl, signal }).then((it) => it.close(), (error) => {
      assert.equal(error.name, "TimeoutError");
    });
  }
  await assert.rejects(db.register("", ""), { code: "bad_request" });
  const service = await connect(cluster.endpoints);
  await service.register("a", "", { ttl });
  await service.close();
  await assert.rejects(service.register("a", ""), { code: "closed" });
  await eventually(async () => (await leaseCount(db)) === 0 && (await db.get("a")) === null);
});

test("a registration that is closed while it recovers releases both leases", async (t) => {
  let puts = 0;
  const { db, all, nth } = await scripted(t, ({ name, refuse }) => {
    if (name === "lease_keep_alive" && puts === 1) refuse("not_found");
    return (name === "lease_keep_alive" && puts === 1) || (name === "put" && ++puts === 2);
  }, { log() {} });
  const registration = await db.register("a", "", { ttl: 3000 });
  await nth("put", 2);
  assert.deepEqual(all("lease_revoke"), []);
  await registration.close();
  const leases = (name) => all(name).map(({ args }) => args.lease);
  assert.deepEqual(leases("lease_revoke"), leases("put"));
});
