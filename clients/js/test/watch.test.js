// Lists have one revision, and watches miss nothing.

import assert from "node:assert/strict";
import { test } from "node:test";

import { Compacted, Txn } from "../src/index.js";
import { encode } from "../src/encode.js";
import { SortedEntries, idOf } from "../src/sorted-entries.js";
import { collect, eventually, scripted, setUp, together, watchCount } from "./support.js";

const SMALL_PAGES = "[limits]\nrange_page_entries = 2";
const MEGABYTE = new Uint8Array(1_000_000);

const pair = ({ name, text }) => `${name}=${text}`;
const next = async (items) => (await items.next()).value;
const compact = async (db) => db.call("compact", { revision: await db.put("other", "") });
const fill = (db) => together(6, (index) => db.put(`k/${index}`, "0"));

/** After each page, changes keys on both sides of it and discards the history. */
function disturbPages(t, db) {
  const call = db.call.bind(db);
  const listings = new Map();
  let round = 0;
  t.mock.method(db, "call", async (name, ...rest) => {
    const answer = await call(name, ...rest);
    if (name !== "range" || !answer.more) return answer;
    round += 1;
    assert.ok(round < 10, "the listing starts over and over");
    const txn = new Txn().increment("k/0").increment("k/5").delete("k/1").put("k/00", "new");
    const { revision } = await db.transaction(txn);
    const listing = [`k/0=${round}`, "k/00=new", "k/2=0", "k/3=0", "k/4=0", `k/5=${round}`];
    listings.set(revision, listing).set(revision + 1, listing);
    await compact(db);
    return answer;
  });
  return listings;
}

test("a scan keeps its revision, or fails", async (t) => {
  const { db } = await setUp(t, { config: SMALL_PAGES });
  const revision = (await fill(db)).at(-1);
  const quick = db.scan({ prefix: "k/" });
  const slow = db.scan({ prefix: "k/" });
  const exact = db.scan({ prefix: "k/", revision });
  await Promise.all([quick, slow, exact].map(next));
  await db.put("k/5", "1");
  assert.equal((await collect(quick)).at(-1).text, "0");
  await compact(db);
  for (const scan of [slow, exact]) await assert.rejects(collect(scan), Compacted);
});

test("readAll has one revision although the history is shorter than the listing", async (t) => {
  const { db } = await setUp(t, { config: SMALL_PAGES });
  await fill(db);
  const listings = disturbPages(t, db);
  const { entries, revision } = await db.readAll({ prefix: "k/" });
  assert.deepEqual(entries.map(pair), listings.get(revision));
});

test("follow starts although the history is shorter than the listing", async (t) => {
  const { db } = await setUp(t, { config: SMALL_PAGES });
  await fill(db);
  const listings = disturbPages(t, db);
  const changes = db.follow({ prefix: "k/" });
  const first = await together(6, async () => pair((await next(changes)).entry));
  assert.deepEqual(first, [...listings.values()].at(-1));
  await db.put("k/2", "later");
  assert.equal(pair((await next(changes)).entry), "k/2=later");
});

test("a slow reader is paused, delays no other watch, and misses nothing", async (t) => {
  const { cluster, db } = await setUp(t, { config: "history_bytes = 67_108_864" });
  const fromRevision = await db.put("big", "");
  const slow = db.watch({ key: "big", fromRevision });
  const quick = db.watch({ key: "big", fromRevision });
  await Promise.all([slow, quick].map(next));
  for (let count = 0; count < 22; count += 1) {
    assert.equal(await db.put("big", MEGABYTE), (await next(quick)).revision);
  }
  await eventually(async () => (await watchCount(cluster)) === 1);
  for (let count = 1; count <= 22; count += 1) {
    assert.equal((await next(slow)).revision, fromRevision + count);
  }
});

test("follow yields the difference after it has fallen behind the history", async (t) => {
  const { cluster, db } = await setUp(t);
  await fill(db);
  const changes = db.follow({ prefix: "k/" });
  await together(6, () => next(changes));
  for (let count = 0; count < 10; count += 1) await db.put("k/0", MEGABYTE);
  await eventually(async () => (await watchCount(cluster)) === 0);
  await db.delete("k/1");
  await db.put("k/2", "1");
  await compact(db);
  const seen = [];
  for await (const { kind, entry } of changes) {
    if (entry.name !== "k/0") seen.push(`${kind} ${pair(entry)}`);
    if (seen.length === 2) break;
  }
  assert.deepEqual(seen, ["put k/2=1", "delete k/1="]);
});

test("shared watches survive a low limit, a bad neighbour and a restart", async (t) => {
  const { cluster, db } = await setUp(t, { config: "[limits]\nwatches_per_session = 3" });
  const fromRevision = await db.put("a", "1");
  const watches = await together(10, () => db.watch({ key: "a", fromRevision }));
  const texts = () => Promise.all(watches.map(async (watch) => (await next(watch)).entry.text));
  assert.deepEqual(await texts(), Array(10).fill("1"));
  await assert.rejects(db.watch({ key: new Uint8Array(3 << 20) }).next(), { code: "too_large" });
  await assert.rejects(db.watch({ key: "a", fromRevision: 1e18 }).next(), TypeError);
  await cluster.kill(1);
  await cluster.start(1);
  await db.put("a", "2");
  assert.deepEqual(await texts(), Array(10).fill("2"));
  await Promise.all(watches.map((watch) => watch.return()));
  await eventually(async () => (await watchCount(cluster)) === 0);
  assert.equal((await next(db.watch({ key: "a", fromRevision }))).entry.text, "1");
});

test("a compacted revision is reported while a node is down", async (t) => {
  const { cluster, db } = await setUp(t, { nodes: 3 });
  await cluster.kill(3);
  await fill(db);
  await compact(db);
  const signal = AbortSignal.timeout(20_000);
  // The follower may apply the compaction a moment later.
  await eventually(async () => {
    const watch = db.watch({ prefix: "k/", fromRevision: 2, signal });
    return (await watch.next().catch((error) => error)) instanceof Compacted;
  });
});

test("a cluster without history refuses a watch by name", async (t) => {
  const { db } = await setUp(t, { config: "history_bytes = 0" });
  const signal = AbortSignal.timeout(20_000);
  await assert.rejects(db.watch({ key: "a", signal }).next(), /history_bytes/);
});

test("sorted entries agree with a map that is sorted each time", () => {
  let seed = 1;
  const below = (limit) => (seed = (seed * 48_271) % 2_147_483_647) % limit;
  const sorted = new SortedEntries();
  const model = new Map();
  for (let step = 0; step < 5000; step += 1) {
    const entry = { key: Uint8Array.of(below(8) * 36, below(8)).subarray(0, 1 + below(2)), step };
    const kind = below(4) < (step % 1000 < 500 ? 3 : 1) ? "put" : "delete";
    sorted.apply({ kind, entry });
    if (kind === "put") model.set(idOf(entry), entry);
    else model.delete(idOf(entry));
    assert.equal(sorted.size, model.size);
    assert.equal(sorted.get(idOf(entry)), kind === "put" ? entry : null);
    if (below(20) > 0) continue;
    const expected = [...model.values()].sort((a, b) => Buffer.compare(a.key, b.key));
    assert.deepEqual(sorted.toArray(), expected);
  }
  assert.equal(idOf({ key: new Uint8Array(300_000) }).length, 300_000);
});

test("a shared report advances each watch that the node has accepted, and no other", async (t) => {
  const { db, nth } = await scripted(t, ({ name }) => name === "watch");
  const watches = ["a", "b", "c"].map((key) => db.watch({ key, fromRevision: 2 }));
  const requests = await together(3, (index) => nth("watch", index + 1));
  assert.ok(requests.every(({ args }) => args.shared_progress));
  for (const request of requests.slice(0, 2)) request.ok({ revision: 1 });
  await Promise.all([watches[0].started, watches[1].started]);
  const [{ id, socket }] = requests;
  socket.send(encode([id, { event: { revision: 9, events: [], all: true } }]));
  socket.close();
  const resumed = await together(3, async (index) => (await nth("watch", index + 4)).args);
  const starts = resumed.map((args) => `${Buffer.from(args.key)} from ${args.from_revision}`);
  assert.deepEqual(starts.sort(), ["a from 10", "b from 10", "c from 2"]);
});

test("calls share the timer that checks their connection", async (t) => {
  const { db } = await scripted(t, () => false);
  const { mock } = t.mock.method(globalThis, "setTimeout");
  const startedAt = performance.now();
  for (let count = 0; count < 200; count += 1) await db.status();
  const checks = mock.calls.filter((call) => call.arguments[1] === 100);
  assert.ok(checks.length <= 2 + (performance.now() - startedAt) / 90, `${checks.length} timers`);
});
