// Whatever is lost says so, and nothing is passed on or swallowed behind the program's back.

import assert from "node:assert/strict";
import { once } from "node:events";
import { test } from "node:test";
import { setImmediate as nextTurn } from "node:timers/promises";

import { Lost, NotExecuted, Txn, connect } from "../src/index.js";
import { eventually, scripted, setUp } from "./support.js";

const ttl = 600_000;

async function withWarnings(t) {
  const warnings = [];
  const log = (line) => line.includes("is lost") && warnings.push(line);
  return { ...(await setUp(t, { log })), warnings };
}

test("each loss is one warning, and a release is none", async (t) => {
  const { db, warnings } = await withWarnings(t);
  await db.queue("q").put("one");
  for (const [subject, take] of [
    [/^lease \d+/, () => db.lease({ ttl: 6000 })],
    [/^election "e"/, () => db.election("e").campaign("me")],
    [/^the claim on queue\/q\//, () => db.queue("q", { retryDelay: 0 }).take()],
  ]) {
    await (await take()).release();
    const held = await take();
    const losing = once(held.signal, "abort");
    await db.call("lease_revoke", { lease: (held.lease ?? held).number });
    await losing;
    await held.release();
    assert.equal(warnings.length, 1);
    assert.match(warnings.pop(), subject);
  }
  await (await db.queue("q").take()).acknowledge();
  await db.lock("job", () => {});
  await db.lease();
  await db.close();
  assert.deepEqual(warnings, []);
});

test("a lost lease or lock refuses writes, although the cluster still has it", async (t) => {
  const { db, warnings } = await withWarnings(t);
  const leading = await db.election("e", { ttl }).campaign("me");
  const now = performance.now.bind(performance);
  const { mock } = t.mock.method(performance, "now", () => now() + ttl);
  const writes = Promise.all([
    assert.rejects(leading.lease.put("a", ""), { code: "not_found" }),
    assert.rejects(leading.lease.claim("a", ""), { code: "not_found" }),
    assert.rejects(leading.transaction(new Txn().put("a", "")), Lost),
    leading.release(),
  ]);
  mock.restore();
  await writes;
  assert.deepEqual([await db.get("a"), warnings.length], [null, 1]);
});

for (const name of ["lease_grant", "put"]) {
  test(`trying a lock never ends as Unknown, even if its ${name} does`, async (t) => {
    const { db } = await scripted(t, (request) => request.name === name && !request.refuse("new"));
    await assert.rejects(db.lock("job", assert.fail, { wait: 0 }), NotExecuted);
    await assert.rejects(db.election("job").campaign("me", { wait: 0 }), NotExecuted);
  });
}

test("a name means the same as text and as bytes, and anything else is refused", async (t) => {
  const { db } = await setUp(t);
  await db.lock("jobs/7", async () => {
    const name = new TextEncoder().encode("jobs/7");
    await assert.rejects(db.lock(name, assert.fail, { wait: 0 }), { name: "TimeoutError" });
  });
  for (const name of [undefined, { id: 7 }, Uint8Array.of(255)]) {
    await assert.rejects(db.lock(name, assert.fail), TypeError);
    assert.throws(() => db.election(name), TypeError);
    assert.throws(() => db.queue(name), TypeError);
  }
});

for (const ends of [true, false]) {
  test(`\`close\` passes no lock on while its work runs (it ends: ${ends})`, async (t) => {
    const { cluster, db } = await setUp(t);
    const holder = await connect(cluster.endpoints);
    const isHeld = async () => (await db.readAll({ prefix: "lock/job/" })).entries.length === 1;
    let finish;
    const work = () => new Promise((resolve) => (finish = resolve));
    const holding = assert.rejects(holder.lock("job", work, { ttl }), Lost);
    await eventually(() => finish);
    const closing = holder.close();
    if (ends) {
      // This write is answered after any revocation that `close` has sent.
      await holder.put("cleanup", "done");
      assert.ok(await isHeld());
      finish();
    }
    await Promise.all([closing, holding]);
    assert.equal(await isHeld(), !ends);
  });
}

test("a wait for a view that was cancelled swallows no change", async (t) => {
  const { db } = await setUp(t);
  const view = await db.view({ prefix: "v" });
  const limit = () => ({ signal: AbortSignal.timeout(20_000) });
  const assertQuiet = () => {
    return assert.rejects(view.changed({ signal: AbortSignal.timeout(20) }), /timeout/i);
  };
  for (const giveUp of [assertQuiet, () => Promise.race([view.changed(), nextTurn()])]) {
    await giveUp();
    const revision = await db.put("v", "1");
    await eventually(() => view.get("v")?.modRevision === revision);
    await view.changed(limit());
  }
  const reading = view.changed(limit()).then(() => view.get("v").text);
  await db.put("v", "2");
  assert.equal(await reading, "2");
  await assertQuiet();
});
