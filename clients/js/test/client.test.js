// Calls, signals and closing.

import assert from "node:assert/strict";
import { readdirSync } from "node:fs";
import { after, before, test } from "node:test";

import { Lost, NotExecuted, Txn, connect } from "../src/index.js";
import { startCluster } from "../src/testing.js";
import { eventually } from "./support.js";

let cluster;
let db;

before(async () => {
  cluster = await startCluster();
  db = await connect(cluster.endpoints);
});

after(async () => {
  await db.close();
  await cluster.stop();
});

test("bytes, text, JSON and large numbers", async () => {
  await db.put("a", new Uint8Array([0, 255]));
  assert.deepEqual((await db.get("a")).value, new Uint8Array([0, 255]));
  await db.put("json", "{\"a\": [1]}");
  assert.deepEqual((await db.get("json")).json(), { a: [1] });
  assert.equal(await db.get("none"), null);
  assert.equal(await db.increment("n", 2n ** 62n), 2n ** 62n);
  const create = new Txn().ifAbsent("a").put("a", "1").otherwise();
  assert.equal((await db.transaction(create)).succeeded, false);
});

test("a signal ends a call, a watch and the wait for a lock", async () => {
  const gone = AbortSignal.abort(new Error("enough"));
  await assert.rejects(db.get("a", { signal: gone }), /enough/);
  const seen = [];
  const signal = AbortSignal.timeout(200);
  for await (const change of db.watch({ prefix: "s/", signal })) seen.push(change);
  assert.deepEqual(seen, []);
  await db.lock("s", async () => {
    const waiting = db.lock("s", () => {}, { signal: AbortSignal.timeout(200) });
    await assert.rejects(waiting, { name: "TimeoutError" });
  });
});

test("concurrent writes take effect in order, also beyond the window", async () => {
  const sums = await Promise.all(Array.from({ length: 2500 }, () => db.increment("many")));
  assert.deepEqual(sums, Array.from({ length: 2500 }, (_, at) => at + 1));
});

test("a call that cannot be sent is refused alone", async () => {
  const long = new Txn();
  for (const key of ["1", "2", "3"]) long.put(key, new Uint8Array(900_000));
  const calls = [
    db.put("i", "1"),
    db.increment("c", 1.5),
    db.increment("c", 2n ** 64n),
    db.put("n", 5),
    db.transaction(long),
    db.increment("good"),
  ];
  const [good, half, large, value, much, last] = await Promise.allSettled(calls);
  assert.deepEqual([good.status, last.value], ["fulfilled", 1]);
  assert.ok(half.reason instanceof TypeError);
  assert.ok(large.reason instanceof RangeError);
  assert.ok(value.reason instanceof TypeError);
  assert.equal(much.reason.code, "too_large");
});

test("close ends watches, leases and locks", async () => {
  const other = await connect(cluster.endpoints);
  await (await other.lease({ ttl: 600_000 })).put("lasts", "here");
  const watching = assert.rejects(async () => {
    for await (const change of other.watch({ prefix: "nothing" })) assert.fail(change);
  }, /closed/);
  let holds;
  const isHeld = new Promise((resolve) => {
    holds = resolve;
  });
  const holding = assert.rejects(other.lock("lasts", (lock) => new Promise((_, reject) => {
    holds();
    lock.signal.addEventListener("abort", () => reject(lock.signal.reason));
  }), { ttl: 600_000 }), Lost);
  await isHeld;
  await other.close();
  await Promise.all([watching, holding]);
  assert.equal(await db.get("lasts"), null);
  await db.lock("lasts", () => {}, { signal: AbortSignal.timeout(60_000) });
});

test("an aborted write may have been executed, and can be resolved", async () => {
  const end = new AbortController();
  const write = db.increment("aborted", 1, { signal: end.signal });
  setTimeout(() => end.abort());
  const error = await write.then(() => null, (reason) => reason);
  const sum = error ? (await db.resolve(error))?.number ?? 0 : 1;
  assert.equal(sum, Number((await db.get("aborted"))?.text ?? 0));
});

test("mistakes are named", async () => {
  await assert.rejects(connect(cluster.endpoints, { tokn: "x" }), /tokn/);
  await assert.rejects(connect(cluster.endpoints, { token: 5 }), /token/);
  await assert.rejects(db.scan("a").next(), /prefix/);
  await assert.rejects(db.get("a", { deadline: 0 }), /deadline/);
  await assert.rejects(cluster.kill(7), /node 7/);
});

test("connect fails at its deadline if no node answers", async () => {
  const empty = await startCluster();
  const { endpoints } = empty;
  await empty.stop();
  const mayRetry = (error) => error instanceof NotExecuted && error.mayRetry;
  await assert.rejects(connect(endpoints, { deadline: 300 }), mayRetry);
});

test("closed clients leave no open files", async () => {
  const openFiles = () => readdirSync("/proc/self/fd").length;
  const atStart = openFiles();
  await db.put("followed", "");
  for (let count = 0; count < 200; count += 1) {
    const other = await connect(cluster.endpoints);
    await other.follow({ prefix: "followed" }).next();
    await other.close();
  }
  await eventually(() => openFiles() <= atStart + 2);
});
