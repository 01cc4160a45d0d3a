// The client moves to a new token when that harms no call.

import assert from "node:assert/strict";
import { test } from "node:test";

import { eventually, giveUp, scripted } from "./support.js";

const increments = ({ name }) => name === "increment";

async function writingToken({ db, all }) {
  await db.put("a", "1");
  return all("put").at(-1).socket.hello.token;
}

const movesOn = (node) => eventually(async () => (await writingToken(node)) === "new");

/** Sets a new token, and waits until the client has tried it. */
async function replaceToken({ db, nth }) {
  db.setToken("new");
  const { socket } = await nth("hello", 2);
  await eventually(() => socket.readyState === socket.CLOSED);
}

test("a change of tokens waits for writes in flight, and keeps a late result", async (t) => {
  const node = await scripted(t, increments, { token: "old" });
  const { request, unknown } = await giveUp(node);
  const waiting = node.db.increment("n");
  await replaceToken(node);
  await node.db.call("lease_keep_alive", { lease: 1 });
  node.all("increment")[1].ok({ number: 2 });
  assert.equal(await waiting, 2);
  request.ok({ number: 1 });
  assert.equal(await writingToken(node), "new");
  assert.equal((await node.db.resolve(unknown)).number, 1);
  assert.equal(node.all("bye").length, 0, "another client may resolve the write");
});

test("a change of tokens ends a session that has nothing to resolve", async (t) => {
  const node = await scripted(t, increments, { token: "old" });
  await replaceToken(node);
  assert.equal((await node.nth("bye", 1)).socket, node.all("ping")[0].socket);
});

test("an unknown write delays a new token for a bounded time", async (t) => {
  const node = await scripted(t, increments, { token: "old" });
  (await giveUp(node)).request.refuse("internal");
  await replaceToken(node);
  await node.db.status();
  assert.equal(await writingToken(node), "old");
  const now = performance.now.bind(performance);
  t.mock.method(performance, "now", () => now() + 10_000);
  await node.db.status();
  assert.equal(await writingToken(node), "new");
});

test("an unknown write that the program never saw does not delay a new token", async (t) => {
  const held = ["queue_take", "resolve"];
  const takes = (request) => increments(request) || held.includes(request.name);
  const node = await scripted(t, takes, { token: "old" });
  const taking = assert.rejects(node.db.queue("jobs").take({ wait: 0 }), { code: "unreachable" });
  (await node.nth("queue_take", 1)).refuse("internal");
  (await node.nth("resolve", 1)).refuse("bad_request");
  await taking;
  await node.db.status();
  await replaceToken(node);
  await node.db.status();
  assert.equal(await writingToken(node), "new");
});

test("a refused token displaces no working one, and is tried again", async (t) => {
  const lines = [];
  let exists = false;
  const node = await scripted(t, ({ args, refuse }) => {
    const isRefused = args.token === "new" && !exists;
    if (isRefused) refuse("unauthenticated");
    return isRefused;
  }, { token: "old", log: (line) => lines.push(line) });
  node.db.setToken("new");
  const changes = node.db.watch({ key: "a", fromRevision: 1 });
  await changes.started;
  await changes.return();
  node.all("hello")[0].socket.terminate();
  await eventually(() => node.all("hello").filter(({ args }) => args.token === "new").length > 1);
  assert.equal(await writingToken(node), "old");
  exists = true;
  await movesOn(node);
  assert.equal(lines.filter((line) => line.includes("token was refused")).length, 1);
});
