// A call that was cancelled undoes only what it did itself, whenever its requests arrive.

import assert from "node:assert/strict";
import { once } from "node:events";
import { test } from "node:test";

import { WebSocket } from "ws";

import { decode } from "../src/decode.js";
import { connect } from "../src/index.js";
import { collect, eventually, mockServer, setUp } from "./support.js";

const ttl = 600_000;

/** A client behind a relay, which holds back the first message that contains a word. */
async function throughDetour(t, word) {
  const { cluster, db: direct } = await setUp(t);
  await direct.queue("job").put("one");
  await direct.queue("job").put("two");
  const nodes = new Map();
  const open = async (client) => {
    const node = new WebSocket(`ws://${cluster.endpoints}/v1/session`);
    node.on("message", (data) => client.send(data)).on("error", () => {});
    await once(node, "open");
    return node;
  };
  const detour = { held: undefined };
  const address = await mockServer(t, async (client, data) => {
    if (!nodes.has(client)) nodes.set(client, open(client));
    const node = await nodes.get(client);
    if (!detour.held && data.includes(word)) detour.held = { node, data };
    else node.send(data);
  });
  detour.deliver = async () => {
    const { node, data } = detour.held;
    const [id] = decode(data).at(-1);
    let isAnswered = false;
    node.on("message", (reply) => (isAnswered ||= decode(reply).some(([other]) => other === id)));
    node.send(data);
    await eventually(() => isAnswered);
  };
  const db = await connect(address, { deadline: 30_000 });
  t.after(() => db.close());
  return { db, direct, detour };
}

/** Each acquires a lock, a leadership or an item, returns it, and never releases it. */
const RECIPES = {
  lock: (db, signal) => new Promise((resolve, reject) => {
    const work = (lock) => new Promise(() => resolve(lock));
    db.lock("job", work, { ttl, holder: "contender", signal }).catch(reject);
  }),
  election: (db, signal) => db.election("job", { ttl }).campaign("contender", { signal }),
  queue: (db, signal) => db.queue("job", { ttl }).take({ signal }),
};

/** Waits until there are that many places or claims, and returns their leases. */
async function leases(direct, recipe, count) {
  let found;
  await eventually(async () => {
    const entries = await collect(direct.scan({ prefix: `${recipe}/job/` }));
    found = entries.map(({ lease }) => lease).filter(Boolean);
    return found.length === count;
  });
  return found;
}

for (const [recipe, acquire] of Object.entries(RECIPES)) {
  test(`${recipe}: a write that arrives last leaves the retry alone`, async (t) => {
    const word = recipe === "queue" ? "queue_take" : "contender";
    const { db, direct, detour } = await throughDetour(t, word);
    const stop = new AbortController();
    const first = assert.rejects(acquire(db, stop.signal));
    await eventually(() => detour.held);
    stop.abort();
    const retry = await acquire(db);
    await detour.deliver();
    await first;
    assert.deepEqual(await leases(direct, recipe, 1), [retry.lease.number]);
    assert.equal(retry.isLost, false);
    await retry.release();
  });

  test(`${recipe}: a write that arrived first is undone alone`, async (t) => {
    const undoing = recipe === "queue" ? "queue_give_back" : "lease_revoke";
    const { db, direct, detour } = await throughDetour(t, undoing);
    const first = await acquire(db);
    first.release();
    await eventually(() => detour.held);
    const retrying = acquire(db);
    await leases(direct, recipe, 2);
    await detour.deliver();
    const retry = await retrying;
    await first.release();
    assert.deepEqual(await leases(direct, recipe, 1), [retry.lease.number]);
    assert.equal(retry.isLost, false);
    await retry.release();
  });
}
