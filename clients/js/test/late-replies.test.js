// A node still owes the reply to a call that was cancelled, and that reply counts.

import assert from "node:assert/strict";
import { test } from "node:test";

import { NotExecuted, connect } from "../src/index.js";
import { sites } from "./sites.js";
import { eventually, giveUp, scripted, together } from "./support.js";

const increments = ({ name }) => name === "increment";

test("a silent node is left although its only call was cancelled", async (t) => {
  let frozen;
  const node = await scripted(t, ({ name, socket }) => {
    if (name === "increment") frozen = socket;
    return socket === frozen;
  }, { limits: { session_ttl_ms: 600_000 } });
  await giveUp(node);
  await node.nth("hello", 2);
  await node.db.put("a", "1");
  assert.equal(node.all("increment").length, 1);
});

test("watches that are cancelled early leave a silent node", async (t) => {
  const frozen = new Set();
  const limits = { session_ttl_ms: 600_000 };
  const { db, all } = await scripted(t, ({ name, socket }) => {
    if (name === "watch" && frozen.size === 0) frozen.add(socket).add(all("hello")[0].socket);
    return frozen.has(socket);
  }, { limits });
  await eventually(async () => {
    await db.watch({ key: "a", fromRevision: 1, signal: AbortSignal.timeout(200) }).next();
    const hasResumed = all("hello").some(({ args }) => args.session > 0);
    return hasResumed && !frozen.has(all("watch").at(-1).socket);
  });
});

test("a late result is kept for `resolve`, and acknowledged only then", async (t) => {
  const node = await scripted(t, increments);
  const { request, unknown } = await giveUp(node);
  request.ok({ number: 5 });
  await node.db.status();
  await node.db.put("a", "1");
  assert.ok(node.all("put")[0].acked < request.id, "another client may resolve it");
  assert.equal((await node.db.resolve(unknown)).number, 5);
  await node.db.put("a", "2");
  assert.ok(node.all("put")[1].acked >= request.id);
});

for (const code of ["not_leader", "no_leader", "session_expired"]) {
  test(`a late ${code} makes the client move on`, async (t) => {
    const node = await scripted(t, increments);
    const { request, unknown } = await giveUp(node);
    request.refuse(code);
    const { args } = await node.nth("hello", 2);
    assert.equal(args.session, code === "session_expired" ? null : unknown.session);
    assert.equal(await node.db.resolve(unknown), null);
  });
}

test("short sessionless writes reach a leader that is slow to connect", async (t) => {
  const { leader, near } = await sites(t);
  const db = await connect(near.address, { sessionless: true, relay: false });
  t.after(() => db.close());
  await eventually(async () => {
    await db.put("a", "1", { deadline: 1 }).catch(() => {});
    return leader.count("put") > 0;
  });
});

for (const hasDoubt of [false, true]) {
  test(`a refused write that was cancelled blocks no other (doubt: ${hasDoubt})`, async (t) => {
    const node = await scripted(t, increments);
    if (hasDoubt) (await giveUp(node)).request.refuse("internal");
    const { request } = await giveUp(node);
    request.refuse("overloaded");
    await node.db.status();
    await node.db.put("a", "1");
    const [{ acked, socket }] = node.all("put");
    assert.equal(acked < request.id, hasDoubt);
    assert.equal(socket !== request.socket, hasDoubt);
  });
}

for (const name of ["increment", "get"]) {
  test(`a cancelled ${name} fills the window, and an unsent one is never sent`, async (t) => {
    const limits = { window: 4 };
    const { db, all, nth } = await scripted(t, (request) => request.name === name, { limits });
    const burst = () => together(4, () => assert.rejects(db.call(name, {}, { deadline: 20 })));
    await burst();
    await burst();
    await nth(name, 4);
    for (const request of all(name)) request.ok();
    await db.status();
    assert.equal(all(name).length, 4);
  });
}

test("after an overload the client sends less, then more again", async (t) => {
  const { db, all, nth } = await scripted(t, ({ name }) => name === "put");
  const writing = together(6, () => db.put("a", new Uint8Array(370_000)));
  await nth("put", 6);
  for (const request of all("put")) request.refuse("overloaded");
  for (const [from, to] of [[6, 8], [8, 11], [11, 12]]) {
    await nth("put", to);
    await db.call("lease_keep_alive", { lease: 1 });
    assert.equal(all("put").length, to);
    for (const request of all("put").slice(from)) request.ok();
  }
  await writing;
  const ids = all("put").map(({ id }) => id);
  assert.deepEqual(ids.slice(6), ids.slice(0, 6));
});

test("`close` releases leases and ends the session despite a backlog", async (t) => {
  const slowPuts = ({ name, ok }) => name === "put" && setTimeout(ok, 50);
  const { db, nth } = await scripted(t, slowPuts, { limits: { window: 4 } });
  await db.lease({ ttl: 2000 });
  const writing = assert.rejects(together(2000, () => db.put("a", "1")), /closed/);
  await db.close();
  await Promise.all([writing, nth("lease_revoke", 1), nth("bye", 1)]);
});

test("a refused `resolve` leaves the write unknown", async (t) => {
  const node = await scripted(t, increments);
  const { unknown } = await giveUp(node);
  const refusal = new NotExecuted("permission_denied", "no");
  t.mock.method(node.db, "call", () => Promise.reject(refusal));
  await assert.rejects(node.db.resolve(unknown), { name: unknown.name, id: unknown.id });
});
