// The obvious code is right or refused: lost locks, bounds, numbers, options and truth values.

import assert from "node:assert/strict";
import { once } from "node:events";
import { test } from "node:test";

import * as quorate from "../src/index.js";
import { Cluster, startCluster } from "../src/testing.js";
import { collect, scripted, setUp } from "./support.js";

const { Client, Lease, Lost, Txn, Unknown, connect } = quorate;
const ttl = 600_000;
const names = async (db) => (await collect(db.scan({ prefix: "" }))).map(({ name }) => name);

/** Loses a lock inside its function. Returns once `work` has ended too. */
async function afterLoss(db, hold, work) {
  let working;
  const lose = async (lock) => {
    await Promise.all([once(lock.signal, "abort"), db.delete(lock.key)]);
    await work(lock);
  };
  await assert.rejects(hold((lock) => (working = lose(lock))), Lost);
  await working;
}

for (const kind of ["lock", "leadership"]) {
  test(`the function of a lost ${kind} reads, but writes nothing`, async (t) => {
    const { db } = await setUp(t, { log() {} });
    const lease = await db.lease();
    const hold = (work) => (kind === "lock" ? db.lock("a", work) : db.election("a").run("", work));
    await afterLoss(db, hold, async () => {
      for (const write of [
        () => db.put("a", ""),
        () => db.put("a", "", { ttl }),
        () => db.increment("a"),
        () => db.transaction(new Txn().transaction(new Txn().put("a", ""))),
        () => db.queue("a").put(""),
        () => db.lock("inner", assert.fail),
        () => db.register("a", ""),
        () => lease.put("a", ""),
      ]) await assert.rejects(write, Lost);
      assert.equal(await db.get("a"), null);
      assert.equal((await db.transaction(new Txn().get("a"))).succeeded, true);
      await lease.release();
    });
    await db.put("outside", "");
    assert.deepEqual(await names(db), ["outside"]);
    assert.deepEqual((await db.call("leases", {})).leases, []);
  });
}

test("work that outlives its lock's function writes, unless the lock was lost", async (t) => {
  const { db } = await setUp(t, { log() {} });
  const { promise: later, resolve } = Promise.withResolvers();
  const writes = [];
  const startWrite = (key) => void writes.push(later.then(() => db.put(key, "")));
  await db.lock("a", () => startWrite("kept"));
  await afterLoss(db, (work) => db.lock("a", work), () => startWrite("lost"));
  resolve();
  await Promise.all([writes[0], assert.rejects(writes[1], Lost)]);
  assert.deepEqual(await names(db), ["kept"]);
});

for (const [code, kind] of [["overloaded", Lost], ["timeout", Unknown]]) {
  test(`a write that met ${code} is not sent again once its lock is lost`, async (t) => {
    const { db, all, nth } = await scripted(t, ({ name }) => name === "append");
    let writing;
    await assert.rejects(db.lock("a", async (lock) => {
      writing = db.append("a", "").catch((error) => error);
      const request = await nth("append", 1);
      lock.release();
      request.refuse(code);
    }), Lost);
    assert.ok((await writing) instanceof kind);
    await db.increment("later");
    assert.equal(all("append").length, 1);
  });
}

test("a delete needs bounds, or an explicit word", async (t) => {
  const { db } = await setUp(t);
  for (const key of ["a", "b", "c"]) await db.put(key, "");
  for (const keys of [
    {}, { prefix: "" }, { prefix: new Uint8Array() }, { prefix: undefined }, { start: "a" },
    { start: "a", end: undefined }, { start: "a", end: "" }, { start: "", end: "z" },
    { start: "a", end: null, toEnd: true }, { all: false }, { all: true, prefix: undefined },
  ]) {
    await assert.rejects(db.deleteRange(keys), /all: true/);
    assert.throws(() => new Txn().deleteRange(keys), /all: true/);
  }
  assert.equal(await db.deleteRange({ start: "c", toEnd: true }), 1);
  assert.equal(await db.deleteRange({ start: "b", end: "c" }), 1);
  assert.equal(await db.deleteRange({ all: true }), 1);
});

test("integers in conditions compare as numbers, and digits in text are refused", async (t) => {
  const { db } = await setUp(t);
  await db.put("ann", "9");
  const holds = async (...condition) => {
    return (await db.transaction(new Txn().ifValue("ann", ...condition).otherwise())).succeeded;
  };
  assert.deepEqual([await holds(50, ">"), await holds(50n, "<")], [false, true]);
  assert.deepEqual([await holds(9), await holds(Buffer.from("50"), ">")], [true, true]);
  assert.deepEqual([await holds("2027-01-08", ">"), await holds("é", "<")], [true, true]);
  for (const text of ["50", "50.00", " -50\n", "$1,000", "1e3", ""]) {
    await assert.rejects(holds(text, ">"), /pass an integer to compare numbers/);
  }
  await assert.rejects(holds(NaN, ">"), TypeError);
});

test("a failed condition throws, unless the transaction has `otherwise`", async (t) => {
  const { db } = await setUp(t);
  await db.put("ann", "5");
  await db.lock("a", async (lock) => {
    for (const run of [
      (txn) => db.transaction(txn),
      (txn) => lock.transaction(txn),
      (txn) => db.spend("ann", 1, txn),
      (txn) => db.queue("a").put("", txn),
      (txn) => db.queue("a").put("", txn, { delay: ttl }),
    ]) {
      const txn = new Txn().ifAbsent("ann").put("done", "");
      await assert.rejects(run(txn), { code: "condition_failed", mayRetry: false });
      assert.equal((await run(txn.otherwise())).succeeded, false);
    }
  });
  assert.equal(await db.putIf("ann", "", null, { ttl }), false);
  assert.deepEqual(await names(db), ["ann"]);
});

test("every method refuses an extra argument", async () => {
  const { Election, Lock, Queue, Registration, Taken, View } = quorate;
  const kinds = [Client, Election, Lease, Lock, Queue, Registration, Taken, Txn, View, Cluster];
  const args = Array(5).fill({});
  for (const kind of kinds) {
    for (let own = kind.prototype; own !== Object.prototype; own = Object.getPrototypeOf(own)) {
      for (const [name, { value }] of Object.entries(Object.getOwnPropertyDescriptors(own))) {
        if (!value || ["constructor", "createToken"].includes(name)) continue;
        await assert.rejects(async () => value(...args), /takes at most/, name);
      }
    }
  }
  assert.throws(() => new Txn().append("a", "", { ttl }), /Txn.append takes at most 2/);
  assert.throws(() => new Txn({}), /takes at most/);
  await assert.rejects(startCluster({ node: 3 }), /unknown option node/);
});

test("an option that would be dropped is refused before anything is sent", async (t) => {
  const { db, all } = await scripted(t, () => false);
  const lease = await db.lease();
  for (const missing of [undefined, null, NaN]) {
    for (const call of [
      () => db.put("a", "", { ttl: missing }),
      () => db.put("a", "", { lease: missing }),
      () => db.put("a", "", { tll: missing }),
      () => db.putIf("a", "", null, { lease: missing }),
      () => db.increment("a", 1, { ttl: missing }),
      () => db.get("a", { revision: missing }),
      () => db.scan({ prefix: "a", revision: missing }).next(),
      () => db.watch({ prefix: "a", fromRevision: missing }),
      () => new Txn().put("a", "", { lease: missing }),
      () => new Txn().put("a", "", { ttl: missing }),
      () => new Txn().increment("a", 1, { ttl: missing }),
      () => db.touch("a", { ttl: missing }),
      () => new Txn().ifUnchanged("a", missing),
    ]) await assert.rejects(async () => call(), TypeError, String(call));
  }
  for (const call of [
    () => db.put("a", "", new Txn().ifAbsent("a")),
    () => db.put("a", "", { lease: new Lease(db, ttl).number }),
    () => db.putIf("a", "", undefined),
    () => db.spend("a", 1, {}, {}),
    () => lease.put("a", "", ttl),
    () => db.queue("a").count({ limit: 1 }),
    () => db.election("a").leader({ prefix: "b" }),
    () => connect("", {}, {}),
  ]) await assert.rejects(async () => call(), TypeError, String(call));
  assert.deepEqual(["put", "increment", "transaction", "get", "range"].flatMap(all), []);
});

test("a view does not call a key outside its prefix absent", async (t) => {
  const { db } = await setUp(t);
  const view = await db.view({ prefix: "flags/" });
  assert.equal(view.get("flags/dark"), null);
  for (const key of ["dark", "flags"]) assert.throws(() => view.get(key), /outside this view/);
});
