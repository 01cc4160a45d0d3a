// Jobs are queued and acknowledged inside transactions, and by the loop of a worker.

import assert from "node:assert/strict";
import { test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";

import { Lost, NotExecuted, Txn, connect } from "../src/index.js";
import { collect, eventually, scripted, setUp, together } from "./support.js";

test("an item is queued with its transaction or not at all", async (t) => {
  const { db } = await setUp(t);
  const queue = db.queue("once");
  const txn = new Txn().ifAbsent("sent").increment("sent").otherwise().get("sent");
  const first = await queue.put("a", txn);
  const second = await queue.put("b", txn, { deadline: 30_000 });
  assert.deepEqual([first.succeeded, first.results.length], [true, 1]);
  assert.deepEqual([second.succeeded, second.number], [false, null]);
  assert.equal(Buffer.from(second.results[0].entry.value).toString(), "1");
  await db.put("word", "no number");
  await assert.rejects(queue.put("c", new Txn().increment("word")), NotExecuted);
  const signal = AbortSignal.abort();
  await assert.rejects(queue.put("d", txn, { signal }), { name: "AbortError" });
  assert.deepEqual(await queue.count(), { items: 1, taken: 0 });
  const item = await queue.take();
  assert.deepEqual([item.number, item.text], [first.number, "a"]);
});

test("schedulers that are deposed queue each job once", async (t) => {
  const { db } = await setUp(t);
  const jobs = 40;
  const refused = [];
  await together(2, async () => {
    for (let job = 0; job < jobs; ) {
      const leading = await db.election("scheduler").campaign("me");
      job = (await db.get("next job"))?.json() ?? 0;
      for (let turn = 0; turn < 8 && job < jobs; turn += 1) {
        // The loop continues like a paused leader that has not noticed the loss of its lease.
        if (turn === 7) await db.call("lease_revoke", { lease: leading.lease.number });
        const advance = new Txn().ifHeld(leading).put("next job", `${job + 1}`).otherwise();
        if ((await db.queue("plan").put(`${job}`, advance)).succeeded) job += 1;
        else refused.push(job);
      }
      await leading.release();
    }
  });
  const queued = await collect(db.scan({ prefix: "queue/plan/" }));
  assert.deepEqual(queued.map((item) => item.json()), [...Array(jobs).keys()]);
  assert.deepEqual(refused.sort((a, b) => a - b), [7, 14, 21, 28, 35]);
});

test("a take and an acknowledgement are one request each, and leave no lease", async (t) => {
  const { db } = await setUp(t);
  await db.queue("q").put("job");
  const { mock } = t.mock.method(db, "call");
  const item = await db.queue("q").take();
  await item.acknowledge();
  await item.release();
  assert.deepEqual(mock.calls.map((it) => it.arguments[0]), ["queue_take", "queue_acknowledge"]);
  assert.deepEqual([item.signal.aborted, (await db.call("leases", {})).leases], [true, []]);
});

test("a claim is renewed, and other keys on its lease end with it", async (t) => {
  const { db } = await setUp(t);
  await db.queue("q").put("job");
  const item = await db.queue("q", { ttl: 3000 }).take();
  await item.lease.put("progress", "half");
  await sleep(3500);
  const { mock } = t.mock.method(db, "call");
  await item.acknowledge();
  assert.ok(mock.calls.some((it) => it.arguments[0] === "lease_revoke"));
  await eventually(async () => (await db.get("progress")) === null);
});

test("a false condition gives the item back", async (t) => {
  const { db } = await setUp(t, { log() {} });
  const queue = db.queue("q", { retryDelay: 0 });
  const take = () => queue.take({ wait: 0 });
  await queue.put("job");
  const txn = new Txn().ifPresent("absent").enqueue("next", "");
  await assert.rejects((await take()).acknowledge(txn), { code: "condition_failed" });
  const { succeeded, results } = await (await take()).acknowledge(txn.otherwise().increment("n"));
  assert.deepEqual([succeeded, results.map(({ number }) => number)], [false, [1]]);
  const item = await take();
  assert.deepEqual([item.attempts, item.lastError], [3, "a condition is false"]);
  await db.delete(item.key);
  await assert.rejects(item.acknowledge(txn), Lost);
  assert.deepEqual([(await db.get("n")).text, (await db.queue("next").count()).items], ["1", 0]);
});

test("a transaction acknowledges items only if those steps run", async (t) => {
  const { db } = await setUp(t);
  const queue = db.queue("q");
  const { results } = await db.transaction(new Txn().enqueue("q", "a").enqueue("q", "b"));
  assert.deepEqual(results.map(({ number }) => number), [1, 2]);
  const items = [await queue.take(), await queue.take()];
  const both = new Txn().ifPresent("go").acknowledge(items[0]).acknowledge(items[1]);
  await assert.rejects(db.transaction(both), { code: "condition_failed" });
  assert.deepEqual(items.map(({ isLost }) => isLost), [false, false]);
  await db.put("go", "");
  await db.lock("a", (lock) => lock.transaction(both));
  await assert.rejects(db.transaction(both), Lost);
  await Promise.all(items.map((item) => item.release()));
  assert.deepEqual([items[0].wasLost, await queue.count()], [false, { items: 0, taken: 0 }]);
});

test("`work` stores results, passes errors on, and needs one request an item", async (t) => {
  const { db } = await setUp(t, { log() {} });
  for (const value of ["1", "two", "3", "4", "5", "6"]) await db.queue("q").put(value);
  const stop = new AbortController();
  const { mock } = t.mock.method(db, "call");
  const double = (item) => {
    if (item.text === "5") stop.abort();
    return new Txn().enqueue("doubled", `${2 * item.json()}`);
  };
  const working = db.queue("q", { maxAttempts: 1 }).work(double, { signal: stop.signal });
  await assert.rejects(working, { name: "AbortError" });
  // Two takes, one return and four acknowledgements.
  assert.equal(mock.callCount(), 7);
  const listed = (name) => collect(db.queue(name).items());
  assert.deepEqual((await listed("doubled")).map(({ text }) => text), ["2", "6", "8", "10"]);
  assert.match((await listed("q/dead"))[0].lastError, /^SyntaxError/);
  assert.deepEqual((await listed("q")).map(({ text, attempts }) => [text, attempts]), [["6", 0]]);
});

test("`work` keeps a result although a full store refuses the next take", async (t) => {
  const row = { number: 1, state: "taken", fence: 1, lease: 1, attempts: 1 };
  const { db, all } = await scripted(t, ({ name, args, ok, refuse }) => {
    const takes = name === "queue_take" || args.success?.some((step) => step.queue_take);
    if (takes && all("transaction").length === 0) ok({ item: row });
    else if (takes) refuse("overloaded", { message: "out of space: on purpose" });
    else if (name === "transaction") ok({ succeeded: true, results: [{ item: row }] });
    return takes || name === "transaction";
  }, { log() {} });
  const working = assert.rejects(db.queue("q").work(() => {}), { code: "closed" });
  await eventually(() => all("queue_take").length === 2);
  assert.deepEqual([all("transaction").length, all("queue_give_back")], [2, []]);
  for (const wait of [0, 50]) await assert.rejects(db.queue("q").take({ wait }), /out of space/);
  await db.close();
  await working;
});

test("closing a client returns the item of a take that is under way", async (t) => {
  const { cluster, db } = await setUp(t);
  await db.queue("q").put("job");
  const worker = await connect(cluster.endpoints);
  const taking = assert.rejects(worker.queue("q", { ttl: 600_000 }).take(), { code: "closed" });
  await Promise.all([worker.close(), taking]);
  assert.equal((await db.queue("q").take({ wait: 20_000 })).attempts, 1);
});

test("items are listed across pages", async (t) => {
  const { db } = await setUp(t, { config: "[limits]\nrange_page_entries = 3" });
  const queue = db.queue("q");
  const numbers = await together(8, (index) => queue.put("", { delay: 600_000 * (index % 2) }));
  assert.deepEqual((await collect(queue.items())).map(({ number }) => number), numbers);
  const delayed = await collect(queue.items({ state: "delayed" }));
  assert.deepEqual(delayed.map(({ due }) => due > new Date()), [true, true, true, true]);
});

const ACKNOWLEDGING = {
  alone: (db) => db.queue("q", { ttl: 1000 }).take().then((item) => item.acknowledge()),
  "in a nested transaction": async (db) => {
    const item = await db.queue("q", { ttl: 1000 }).take();
    await db.transaction(new Txn().transaction(new Txn().acknowledge(item)));
  },
  "by a worker": (db) => db.queue("q", { ttl: 1000 }).work(() => {}),
};

for (const [how, acknowledge] of Object.entries(ACKNOWLEDGING)) {
  for (const isExecuted of [true, false]) {
    const claim = `a refused renewal is a loss only if the acknowledgement fails (${how}`;
    test(`${claim}, executed: ${isExecuted})`, async (t) => {
      const warnings = [];
      const log = (line) => line.includes("is lost") && warnings.push(line);
      const item = { number: 1, fence: 2, lease: 3, attempts: 1, state: "taken" };
      const held = [];
      const { db, all } = await scripted(t, (request) => {
        const { name, ok, refuse } = request;
        if (name === "queue_take") ok(held.length === 0 ? { item } : {});
        else if (name === "lease_keep_alive") refuse("not_found");
        else if (name === "queue_acknowledge" || name === "transaction") held.push(request);
        else return false;
        return true;
      }, { log });
      acknowledge(db).catch(() => {});
      await eventually(() => held.length > 0 && all("lease_keep_alive").length > 0);
      await db.status();
      const step = { succeeded: true, results: [{}] };
      if (isExecuted) held[0].ok({ succeeded: true, results: [step, {}] });
      else held[0].refuse("bad_request");
      await db.status();
      await db.status();
      assert.equal(warnings.length, isExecuted ? 0 : 1);
    });
  }
}
