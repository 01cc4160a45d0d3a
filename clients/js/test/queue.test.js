// A job is queued inside a transaction, which a lock or an election may guard.

import assert from "node:assert/strict";
import { test } from "node:test";

import { NotExecuted, Txn } from "../src/index.js";
import { collect, setUp, together } from "./support.js";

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
