// A lock is held by a living program, or it is free.

import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { getEventListeners } from "node:events";
import os from "node:os";
import { test } from "node:test";
import { setImmediate as nextTurn } from "node:timers/promises";

import { Lost, connect } from "../src/index.js";
import { eventually, setUp, together, watchCount } from "./support.js";

const TIMEOUT = { name: "TimeoutError" };
/** So long that no place leaves the wait queue by expiring. */
const ttl = 600_000;

const waitQueue = async (db) => (await db.readAll({ prefix: "lock/job/" })).entries;
const waitQueueHas = (db, size) => eventually(async () => (await waitQueue(db)).length === size);
const mustNotRun = () => assert.fail("the work ran without the lock");

test("`wait` takes a free lock, refuses a held one, and leaves the wait queue", async (t) => {
  const { db } = await setUp(t);
  await db.lock("job", async () => {
    for (const wait of [0, 1, 100]) {
      await assert.rejects(db.lock("job", mustNotRun, { wait, ttl }), TIMEOUT);
      assert.equal((await waitQueue(db)).length, 1);
    }
  }, { wait: 0 });
  assert.equal(await db.lock("job", () => "ran", { wait: 0 }), "ran");
  for (const wait of [-1, NaN, "5s"]) {
    await assert.rejects(db.lock("job", mustNotRun, { wait }), /wait/);
  }
});

test("an abort at any step leaves neither a place nor a lease", async (t) => {
  const { db } = await setUp(t);
  await assert.rejects(db.lock("job", mustNotRun, { signal: AbortSignal.abort() }), /abort/);
  await db.lock("job", async () => {
    for (let delay = 0; delay < 25; delay += 1) {
      const signal = AbortSignal.timeout(delay);
      await assert.rejects(db.lock("job", mustNotRun, { signal, ttl }), TIMEOUT);
    }
    await eventually(async () => (await db.call("leases", {})).leases.length === 1);
    assert.equal((await waitQueue(db)).length, 1);
  });
});

test("closing a client takes its waiters out of the wait queue", async (t) => {
  const { cluster, db } = await setUp(t);
  const other = await connect(cluster.endpoints);
  const wait = () => assert.rejects(other.lock("job", mustNotRun, { ttl }), { code: "closed" });
  await db.lock("job", async () => {
    const inLine = wait();
    await waitQueueHas(db, 2);
    await Promise.all([inLine, wait(), other.close()]);
    assert.equal((await waitQueue(db)).length, 1);
  });
});

test("waiting outlasts an outage, and a wait that ends in it leaves no place", async (t) => {
  const { cluster, db } = await setUp(t);
  const other = await connect(cluster.endpoints);
  t.after(() => other.close());
  other.deadline = 500;
  const giveUp = new AbortController();
  const waiters = [];
  await db.lock("job", async () => {
    const quitter = db.lock("job", mustNotRun, { ttl, signal: giveUp.signal });
    waiters.push(other.lock("job", () => "before", { ttl: 2000 }));
    await waitQueueHas(db, 3);
    await cluster.kill(1);
    waiters.push(other.lock("job", () => "during"));
    giveUp.abort();
    await assert.rejects(quitter, { name: "AbortError" });
    await assert.rejects(other.lock("job", mustNotRun, { wait: 0 }), { code: "unreachable" });
    await assert.rejects(other.lock("job", mustNotRun, { wait: 2000 }), TIMEOUT);
    other.deadline = 30_000;
    await cluster.start(1);
  }, { ttl });
  assert.deepEqual(await Promise.all(waiters), ["before", "during"]);
  await waitQueueHas(db, 0);
});

test("500 waiters take turns in order over one connection", async (t) => {
  const { db } = await setUp(t, { config: "[limits]\nconnections_per_address = 1" });
  const signal = AbortSignal.timeout(ttl);
  const turns = [];
  const work = async ({ fence }) => {
    turns.push(fence);
    await nextTurn();
    assert.equal(turns.at(-1), fence);
  };
  await together(500, () => db.lock("job", work, { ttl, signal }));
  assert.equal(turns.length, 500);
  assert.deepEqual(turns, turns.toSorted((a, b) => a - b));
  assert.equal(getEventListeners(signal, "abort").length, 0);
});

test("waiters move their waits to a new leader", async (t) => {
  const { cluster, db } = await setUp(t, { nodes: 3 });
  let waiters;
  await db.lock("job", async () => {
    waiters = together(5, () => db.lock("job", () => 1, { ttl }));
    await waitQueueHas(db, 6);
    await db.call("transfer_leadership", {});
    await eventually(async () => {
      await db.put("a", "");
      return (await watchCount(cluster, (await db.status()).node)) >= 5;
    });
  }, { ttl });
  assert.deepEqual(await waiters, [1, 1, 1, 1, 1]);
});

test("a lock that expires or is taken away while the work blocks throws Lost", async (t) => {
  const { cluster, db } = await setUp(t);
  const block = () => Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 1000);
  await assert.rejects(db.lock("job", block, { ttl: 1000 }), Lost);
  const program = process.env.QUORATE_BINARY || "quorate";
  const run = (...args) => execFileSync(program, args, { cwd: cluster.folder, stdio: "pipe" });
  const revoke = ({ lease }) => run("lease", "revoke", String(lease.number));
  await assert.rejects(db.lock("job", revoke, { ttl }), Lost);
  const deleteKey = ({ key }) => run("del", Buffer.from(key).toString());
  await assert.rejects(db.lock("job", deleteKey, { ttl }), Lost);
});

test("a sleep of the machine loses a lease, and setting its clock does not", async (t) => {
  const { db } = await setUp(t);
  const lease = await db.lease({ ttl });
  const laterTime = Date.now() + ttl;
  const laterUptime = os.uptime() + ttl / 1000;
  t.mock.method(Date, "now", () => laterTime);
  assert.equal(lease.isLost, !process.getBuiltinModule);
  t.mock.method(os, "uptime", () => laterUptime);
  assert.equal(lease.isLost, true);
});

test("renewals leave no listeners behind", async (t) => {
  const { db } = await setUp(t);
  const lease = await db.lease({ ttl: 6000 });
  const { mock } = t.mock.method(db, "call");
  await eventually(() => mock.callCount() >= 2);
  assert.equal(getEventListeners(lease.signal, "abort").length, 1);
});

test("`release` records whether a leadership or an item had been lost", async (t) => {
  const { db } = await setUp(t);
  for (const isTakenAway of [false, true]) {
    const leading = await db.election("job", { ttl }).campaign("me");
    await Promise.all([isTakenAway && db.delete(leading.key), leading.release()]);
    assert.equal(leading.wasLost, isTakenAway);
  }
  await db.queue("job").put("one");
  const item = await db.queue("job", { ttl }).take();
  await item.acknowledge();
  await item.release();
  assert.equal(item.wasLost, false);
});
