// A program written against version 0.9.0. It uses every name that the manual shows.
// Do not change it: whatever fails here also breaks users' programs.

import assert from "node:assert/strict";
import { tracingChannel } from "node:diagnostics_channel";
import { existsSync } from "node:fs";
import { after, before, test } from "node:test";

import {
  Client, Compacted, Entry, Lease, Lock, Lost, NotExecuted, QuorateError, Txn, Unknown, connect,
} from "quorate-client";
import { Cluster, startCluster } from "quorate-client/testing";

const { signal } = new AbortController();
const options = { deadline: 30_000, signal };
const bytes = (text) => new TextEncoder().encode(text);
let cluster;
let db;

before(async () => {
  cluster = await startCluster({ nodes: 1, more: "[storage]\npreallocate_bytes = 1_048_576\n" });
  db = await connect(cluster.endpoints);
});

after(async () => {
  await db.close();
  await cluster.stop();
});

test("settings and state", async () => {
  const states = [];
  const onState = (state) => states.push(state);
  const settings = { token: "t", deadline: 20_000, sessionless: true, tls: false, onState };
  const routing = { cluster: "test", relay: false, learnMembers: false, log: () => {} };
  const files = { ca: undefined, cert: undefined, certKey: undefined, tokenFile: undefined };
  const other = new Client(new Set(cluster.clients), { ...settings, ...routing, ...files });
  assert.deepEqual([other.state, other.deadline], ["connecting", 20_000]);
  other.setToken(async () => "t");
  assert.equal((await other.status(options)).node, 1);
  assert.equal((await other.members(options))[0].role, "voter");
  await other[Symbol.asyncDispose]();
  assert.deepEqual(states, ["connected", "closed"]);
  await assert.rejects(other.get("a"), { message: "closed: this client was closed" });
});

test("single keys", async () => {
  const revision = await db.put("a", bytes("[1"), { lease: 0, ...options });
  assert.equal(await db.append("a", "]", options), 3);
  const entry = await db.get("a", { consistency: "lease", ...options });
  const row = { key: bytes("a"), value: bytes("[1]"), version: 2, lease: 0 };
  assert.deepEqual({ ...entry }, { ...row, createRevision: revision, modRevision: revision + 1 });
  assert.deepEqual([entry.name, entry.json(), new Entry(row).text], ["a", [1], "[1]"]);
  assert.equal((await db.get("a", { revision })).text, "[1");
  assert.equal(await db.putIf("a", "1", entry, options), true);
  assert.equal(await db.putIf("a", "2", null), false);
  assert.equal(await db.increment("a", 2n, options), 3);
  assert.equal(await db.deleteIf("a", "3", options), true);
  assert.equal(await db.delete("a", options), false);
});

test("ranges and changes", async () => {
  const revision = await db.put("r/1", "x");
  const { value: entry } = await db.scan({ start: "r/", end: "r0", ...options }).next();
  assert.deepEqual(await db.readAll({ prefix: "r/", ...options }), { entries: [entry], revision });
  const follow = db.follow({ prefix: "r/", signal });
  assert.deepEqual((await follow.next()).value, { kind: "put", entry, revision, previous: null });
  assert.equal(await db.deleteRange({ prefix: "r/", ...options }), 1);
  const watch = db.watch({ key: "r/1", fromRevision: revision + 1, previous: true, signal });
  for (const changes of [follow, watch]) {
    const { value } = await changes.next();
    assert.deepEqual([value.kind, value.revision, value.previous], ["delete", revision + 1, entry]);
    await changes.return();
  }
  await db.call("compact", { revision: await db.put("r/2", "") }, options);
  await assert.rejects(db.get("r/1", { revision }), Compacted);
});

test("transactions", async () => {
  const created = await db.put("t", "1");
  const txn = new Txn()
    .ifValue("t", bytes("2"), "<")
    .ifAbsent("u")
    .ifPresent("t")
    .ifUnchanged("t", created)
    .ifCreatedAt("t", created)
    .put("u", "1", { lease: 0 })
    .append("u", "0")
    .increment("u", 5)
    .delete("t")
    .transaction(new Txn().deleteRange({ prefix: "t" }))
    .otherwise()
    .get("u");
  assert.deepEqual(Object.keys(txn.given), ["compare", "success", "failure"]);
  const { succeeded, revision, results } = await db.transaction(txn, options);
  assert.deepEqual([succeeded, revision, results[2].number], [true, created + 1, 15]);
  assert.deepEqual((await db.transaction(txn)).results[0].entry.value, bytes("15"));
});

test("leases", async () => {
  for (const lease of [await db.lease({ ttl: 30_000 }), await new Lease(db, 30_000).begin()]) {
    await lease.put("l", "");
    assert.equal((await db.get("l")).lease, lease.number);
    assert.equal(await lease.claim("l", ""), false);
    assert.equal(await db.putIf("l", "", "", { lease: lease.number }), true);
    assert.deepEqual([lease.ttl, lease.isLost], [3e4, false]);
    await lease[Symbol.asyncDispose]();
    await lease.release();
    await lease.renewing;
    assert.ok(lease.signal.reason instanceof Lost);
    assert.equal(await db.get("l"), null);
  }
});

test("locks", async () => {
  const released = await db.lock("job", async (lock) => {
    const { text, createRevision } = await db.get(lock.key);
    assert.deepEqual([text, createRevision, lock.signal.aborted], ["me", lock.fence, false]);
    assert.equal((await lock.transaction(new Txn().put("done", ""))).succeeded, true);
    return new Lock(lock.lease, lock.key, lock.fence);
  }, { ttl: 30_000, holder: "me", wait: 0, signal });
  await assert.rejects(released.transaction(new Txn()), Lost);
});

test("keys that expire, counters and payments", async () => {
  const ttl = 600_000;
  assert.equal(await db.putIf("e", "", null, { ttl }), true);
  await db.put("e", "1", { ttl });
  assert.equal(await db.increment("balance", 50, { ttl }), 50);
  const paid = await db.spend("balance", 30, new Txn().append("e", "0").delete("e"));
  const [{ length }, { deleted }] = paid.results;
  assert.deepEqual([paid.succeeded, length, Number(deleted)], [true, 2, 1]);
  await assert.rejects(db.spend("balance", 30), { code: "insufficient_balance" });
});

test("views and registrations", async () => {
  const prefix = "services/";
  const view = await db.view({ prefix, deadline: Infinity });
  const changes = db.watch({ prefix });
  await changes.started;
  const registration = await db.register("services/a", "up", { ttl: 30_000, wait: 30_000, signal });
  const { revision } = (await changes.next()).value;
  await changes.return();
  while (!view.get("services/a")) await view.changed({ signal });
  assert.deepEqual([view.size, [...view.entries()].length, view.revision], [1, 1, revision]);
  assert.deepEqual(view.entries().map((entry) => entry.modRevision), [revision]);
  assert.ok(view.age >= 0);
  await view.close();
  const { value: first } = await db.scan({ prefix, limit: 1, keysOnly: true }).next();
  assert.deepEqual([first.name, first.text], ["services/a", ""]);
  const kinds = [];
  for await (const { kind } of db.follow({ prefix, onCurrent: () => registration.close() })) {
    if (kinds.push(kind) === 2) break;
  }
  assert.deepEqual(kinds, ["put", "delete"]);
});

test("elections and queues", async () => {
  const election = db.election("planner", { ttl: 30_000 });
  const delay = 600_000;
  const queue = db.queue("mails", { ttl: 30_000, retryDelay: delay, maxAttempts: 5, dead: "dead" });
  const plan = (leading) => queue.put("1", new Txn().ifHeld(leading));
  const { succeeded, number } = await election.run("me", plan, { wait: 30_000, signal });
  const leading = await election.campaign("you");
  for await (const leader of election.leaders()) {
    assert.deepEqual([leader.text, (await election.leader()).text], ["you", "you"]);
    break;
  }
  assert.deepEqual([(await election.candidates()).length, leading.isLost], [1, false]);
  await leading.release();
  const item = await queue.take({ wait: 0 });
  assert.deepEqual([succeeded, item.number, item.text, item.attempts], [true, number, "1", 1]);
  assert.equal(item.signal.aborted, false);
  await item.acknowledge(new Txn().increment("sent"));
  assert.deepEqual([leading.wasLost, item.wasLost], [false, false]);
  await queue.put("later", { delay });
  await queue.put("fails");
  await (await queue.take()).release({ delay });
  assert.deepEqual(await queue.count(), { items: 2, taken: 2 });
});

test("the time that a key has left", async () => {
  assert.deepEqual([await db.ttl("left", options), await db.touch("left", options)], [null, false]);
  await db.put("left", "1");
  assert.equal(await db.ttl("left"), Infinity);
  assert.equal(await db.touch("left", { ttl: 600_000 }), true);
  assert.ok((await db.ttl("left")) <= 600_000);
  const ttl = 3_600_000;
  await db.transaction(new Txn().put("left", "9", { ttl }).increment("left", 1, { ttl }));
  assert.equal(await db.touch("left"), true);
  assert.ok((await db.ttl("left")) > 600_000);
});

test("false conditions, and deletes without an end", async () => {
  await db.put("~number", "9");
  const txn = () => new Txn().ifValue("~number", 29, ">").delete("~number");
  await assert.rejects(db.transaction(txn()), { name: "NotExecuted", code: "condition_failed" });
  assert.equal((await db.transaction(txn().otherwise())).succeeded, false);
  assert.equal(await db.deleteRange({ start: "~", toEnd: true }), 1);
});

test("pipelines and listed items", async () => {
  const [orders, invoices] = [db.queue("orders", { retryDelay: 0 }), db.queue("invoices")];
  await db.transaction(new Txn().enqueue("orders", "[1]"));
  await (await orders.take()).releaseUntried();
  await (await orders.take()).release({ error: new Error("out of stock") });
  await using item = await orders.take();
  assert.deepEqual([item.attempts, item.json()], [2, [1]]);
  assert.match(item.lastError, /out of stock/);
  const delay = 600_000;
  await db.transaction(new Txn().acknowledge(item).enqueue("invoices", item.value, { delay }));
  assert.deepEqual(await invoices.counts(options), { ready: 0, taken: 0, delayed: 1 });
  const [listed] = await Array.fromAsync(invoices.items({ state: "delayed", ...options }));
  assert.deepEqual([listed.state, listed.value, listed.text], ["delayed", bytes("[1]"), "[1]"]);
  assert.deepEqual([listed.attempts, listed.lastError], [0, null]);
  assert.ok(listed.due instanceof Date);
  assert.equal(await invoices.cancel(listed.number, options), true);
  assert.equal(await invoices.cancel(listed.number), false);
});

test("workers", async () => {
  const tasks = db.queue("tasks");
  await tasks.put("1");
  const stop = new AbortController();
  const handler = (item) => {
    stop.abort();
    return new Txn().put("handled", item.text);
  };
  await assert.rejects(tasks.work(handler, { signal: stop.signal }), { name: "AbortError" });
  assert.equal((await db.get("handled")).text, "1");
});

test("the environment and traces", async (t) => {
  process.env.QUORATE_ENDPOINTS = cluster.endpoints;
  t.after(() => delete process.env.QUORATE_ENDPOINTS);
  await using other = await connect();
  const calls = [];
  const handlers = { asyncEnd: (call) => calls.push(call) };
  const channel = tracingChannel("quorate:call");
  channel.subscribe(handlers);
  await other.put("traced", "");
  channel.unsubscribe(handlers);
  const { outcome, code, attempts, duration } = calls.find((call) => call.operation === "put");
  assert.deepEqual([outcome, code, attempts >= 1, duration > 0], ["done", undefined, true, true]);
});

test("a test cluster that requires tokens", async (t) => {
  const secured = await startCluster({ tokens: true });
  t.after(() => secured.stop());
  const token = await secured.createToken("app", "--role", "writer", "--queue", "mail");
  await using app = await connect(secured.endpoints, { token });
  await app.queue("mail").put("1");
  await assert.rejects(app.put("other", ""), { code: "permission_denied" });
  await using admin = await connect(secured.endpoints, { token: secured.adminToken });
  assert.ok((await admin.deleteRange({ all: true })) >= 1);
});

test("errors", async () => {
  const refused = new NotExecuted("no_leader", "why");
  const compacted = new Compacted("why", 5);
  const unknown = new Unknown(1, 2, "why");
  for (const error of [refused, compacted, unknown, new Lost("why")]) {
    assert.ok(error instanceof QuorateError);
    assert.equal(error.name, error.constructor.name);
  }
  assert.deepEqual([refused.message, refused.mayRetry], ["no_leader: why", true]);
  assert.deepEqual([compacted.code, compacted.revision], ["compacted", 5]);
  assert.equal(unknown.message, "outcome unknown (session 1, id 2): why");
  const { session, id, form } = unknown;
  const forgotten = { session: 1, id: 2, message: /forgotten/ };
  await assert.rejects(db.resolve(unknown, options), forgotten);
  await assert.rejects(db.resolve({ session, id, form }), forgotten);
});

test("test clusters", async () => {
  assert.ok(cluster instanceof Cluster && existsSync(cluster.folder));
  await db.put("kept", "1");
  await cluster.kill(1);
  await cluster.start(1, "readyz");
  assert.notEqual(await cluster.log(1), "");
  assert.equal((await db.get("kept")).text, "1");
});
