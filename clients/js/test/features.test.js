// What the shared scenarios leave out: order, races, and the ways in which waiting ends.

import assert from "node:assert/strict";
import { test } from "node:test";
import { inspect } from "node:util";
import { runInNewContext } from "node:vm";

import { decode } from "../src/decode.js";
import { Utf8, encode } from "../src/encode.js";
import { Lost, NotExecuted, Txn } from "../src/index.js";
import { leasesOf } from "../src/lease.js";
import { collect, eventually, scripted, setUp, together, watchCount } from "./support.js";

test("a watch begins at the call, and `return` ends it at any time", async (t) => {
  const { cluster, db } = await setUp(t);
  for (const keys of [{ key: "a" }, { prefix: "" }, { start: "a", end: "b" }]) {
    await db.put("a", "before");
    const changes = db.watch({ ...keys, signal: AbortSignal.timeout(20_000) });
    await db.put("a", "after");
    assert.equal((await changes.next()).value.entry.text, "after");
    const waiting = changes.next();
    await changes.return();
    assert.equal((await waiting).done, true);
  }
  for (const unread of [db.watch({ key: "a" }), db.follow({ prefix: "a" })]) {
    await unread.started;
    await unread.return();
  }
  await eventually(async () => (await watchCount(cluster)) === 0);
  await db.close();
  await assert.rejects(db.watch({ key: "a" }).next(), { code: "closed" });
});

test("follow reports when the existing keys are handled, also if there are none", async (t) => {
  const { db } = await setUp(t);
  await together(2, (index) => db.put(`a/${index}`, ""));
  for (const [prefix, count] of [["a/", 2], ["b/", 0]]) {
    const stop = new AbortController();
    const changes = db.follow({ prefix, signal: stop.signal, onCurrent: () => stop.abort() });
    assert.equal((await collect(changes)).length, count);
  }
});

test("a write with a ttl keeps its order, and a refused one leaves no lease", async (t) => {
  const { db } = await setUp(t);
  await Promise.all([db.put("a", "1", { ttl: 60_000 }), db.append("a", "2")]);
  assert.equal((await db.get("a")).text, "12");
  assert.equal(await db.putIf("a", "3", null, { ttl: 60_000 }), false);
  await assert.rejects(db.put("b", 5, { ttl: 60_000 }), TypeError);
  for (const ttl of [0, 60, "5s", NaN, 2 ** 52]) {
    await assert.rejects(db.put("b", "", { ttl }), /ttl/);
  }
  await eventually(async () => (await db.call("leases", {})).leases.length === 1);
  assert.equal(await db.putIf("a", "3", "12", { ttl: 4000 }), true);
  await eventually(async () => (await db.get("a")) === null);
});

test("a view never shows half a transaction, and survives a restart", async (t) => {
  const { cluster, db } = await setUp(t);
  const view = await db.view({ prefix: "v/" });
  const move = () => db.transaction(new Txn().increment("v/a", -1).increment("v/b"));
  const moving = together(200, move);
  while (view.get("v/b")?.json() !== 200) {
    await view.changed();
    assert.equal(view.get("v/a").json() + view.get("v/b").json(), 0);
  }
  await moving;
  await cluster.kill(1);
  await cluster.start(1);
  await db.delete("v/a");
  await db.call("compact", { revision: await db.put("other", "") });
  await view.changed();
  assert.deepEqual(view.entries().map(String), ["v/b=200"]);
  await Promise.all([assert.rejects(view.changed(), { code: "closed" }), db.close()]);
});

test("competing workers finish each item once", async (t) => {
  const { db } = await setUp(t);
  const queue = db.queue("q");
  await db.queue("q/nested").put("other");
  await together(150, (index) => queue.put(`${index}`));
  await together(4, async () => {
    for (let item; (item = await queue.take({ wait: 1 })); ) {
      await item.acknowledge(new Txn().increment(`done/${item.text}`));
    }
  });
  const done = await collect(db.scan({ prefix: "done/" }));
  assert.equal(done.map(({ text }) => text).join(""), "1".repeat(150));
  assert.deepEqual(await queue.count(), { items: 0, taken: 0 });
  await eventually(() => leasesOf(db).size === 0);
});

test("a lost item wakes a worker, and an outage is not an empty queue", async (t) => {
  const { cluster, db } = await setUp(t);
  const queue = db.queue("q");
  await queue.put("job");
  const first = await queue.take();
  const second = queue.take();
  await db.delete(first.key);
  await assert.rejects(first.acknowledge(), Lost);
  await (await second).acknowledge();
  await assert.rejects(queue.take({ signal: AbortSignal.timeout(20) }), { name: "TimeoutError" });
  await cluster.kill(1);
  await assert.rejects(queue.take({ wait: 50 }), NotExecuted);
  await Promise.all([assert.rejects(queue.take(), { code: "closed" }), db.close()]);
});

test("a deposed leader is stopped, and a candidate that gives up leaves", async (t) => {
  const { db } = await setUp(t);
  const election = db.election("e");
  await assert.rejects(election.run("first", async ({ key }) => {
    await assert.rejects(election.campaign("second", { wait: 0 }), { name: "TimeoutError" });
    await eventually(async () => (await election.candidates()).length === 1);
    await db.delete(key);
    await new Promise(() => {});
  }), Lost);
  assert.equal(await election.leader(), null);
});

test("entries print legibly, and bytes may come from a sandbox", async (t) => {
  const { db } = await setUp(t);
  await db.put("é", runInNewContext("Uint8Array.of(255)"));
  const entry = await db.get("é");
  assert.match(JSON.stringify(entry), /^{"key":"é","value":\[255\]/);
  assert.match(inspect(entry), /key: 'é'/);
});

test("values that share a buffer stay intact, also after one was refused", () => {
  const texts = Array.from({ length: 1200 }, (_, index) => {
    return "x".repeat(index >> 2) + ["", "é", "€", "🔑"][index % 4];
  });
  const encoded = texts.map((text, index) => {
    if (index % 401 === 0) assert.throws(() => encode([1, `${text}\ud800`]), /surrogate/);
    return encode([text, new Utf8(text)]);
  });
  const expected = texts.map((text) => [text, new TextEncoder().encode(text)]);
  assert.deepEqual(encoded.flatMap(decode), expected);
});

test("a key with a ttl has one lease, however often it is written", async (t) => {
  const { db } = await setUp(t);
  const leases = async () => (await db.call("leases", {})).leases.map(({ lease }) => lease);
  const ttl = 600_000;
  for (const write of [
    () => db.put("beat", "x", { ttl }),
    () => db.putIf("beat", "x", "x", { ttl }),
    () => db.putIf("beat", "x", null, { ttl }),
  ]) {
    await together(100, write);
    assert.deepEqual(await leases(), [(await db.get("beat")).lease]);
  }
  await db.delete("beat");
  assert.deepEqual(await leases(), []);
});

test("each write with a ttl is one request", async (t) => {
  const { db, all } = await scripted(t, () => false);
  const ttl = 600_000;
  await db.put("a", "", { ttl });
  await db.putIf("b", "", null, { ttl });
  await db.increment("c", 1, { ttl });
  await db.touch("a");
  await db.status();
  assert.equal(all("status")[0].id - all("put")[0].id, 4);
});
