// A client outlives the nodes that it was given, and learned addresses do no harm.

import assert from "node:assert/strict";
import { once } from "node:events";
import { connect as connectTcp, createServer } from "node:net";
import { test } from "node:test";

import { AddressBook } from "../src/address-book.js";
import { connect } from "../src/index.js";
import { Scout } from "../src/scout.js";
import { eventually, mockNode, setUp, together } from "./support.js";

async function connected(t, endpoints, settings) {
  const db = await connect(endpoints, { deadline: 30_000, log: () => {}, ...settings });
  t.after(() => db.close());
  return db;
}

/** Starts a TCP server that ends with the test. Returns its address and its connections. */
async function listen(t, onConnection = () => {}) {
  const sockets = [];
  const server = createServer((socket) => {
    sockets.push(socket.on("error", () => {}));
    onConnection(socket);
  });
  await once(server.listen(0, "127.0.0.1"), "listening");
  t.after(() => {
    sockets.forEach((socket) => socket.destroy());
    server.close();
  });
  return { address: `127.0.0.1:${server.address().port}`, sockets };
}

/** Starts three nodes. Returns the leader, which names no other node to its clients. */
async function leaderOfThree(t) {
  const { cluster, db } = await setUp(t, { nodes: 3, relay: false });
  const { node } = await db.status();
  return { address: cluster.clients[node - 1], kill: () => cluster.kill(node) };
}

async function outlives(t, address, fail) {
  const db = await connected(t, address);
  const changes = db.watch({ key: "n", signal: AbortSignal.timeout(40_000) });
  await changes.started;
  await db.increment("n");
  await fail();
  assert.equal((await db.get("n", { consistency: "stale" })).text, "1");
  assert.deepEqual(await together(4, () => db.increment("n")), [2, 3, 4, 5]);
  for (const count of [1, 2, 3, 4, 5]) {
    assert.equal((await changes.next()).value?.entry.json(), count);
  }
  await db.close();
}

test("writes, watches and stale reads outlive the given node", async (t) => {
  const leader = await leaderOfThree(t);
  const keeping = await connected(t, leader.address, { learnMembers: false });
  await outlives(t, leader.address, leader.kill);
  await assert.rejects(keeping.get("n", { deadline: 1000 }), { code: "unreachable" });
});

test("they also outlive a given address that falls silent", async (t) => {
  const [host, port] = (await leaderOfThree(t)).address.split(":");
  let isSilent = false;
  const proxy = await listen(t, (socket) => {
    const node = connectTcp(port, host).on("error", () => {});
    socket.on("close", () => node.destroy());
    socket.on("data", (data) => isSilent || node.write(data));
    node.on("data", (data) => isSilent || socket.write(data));
  });
  await outlives(t, proxy.address, () => (isSilent = true));
});

/** Starts a mock that records what it is asked. */
async function recording(t, { cluster = "prod", store = 1, refusal } = {}) {
  const node = { members: [], asked: [], refusal };
  node.address = await mockNode(t, (op) => {
    node.asked.push(op.hello?.session === 0 ? "look" : Object.keys(op)[0]);
    if (node.refusal) return { error: { code: node.refusal, message: "no", cluster, store } };
    if (!op.hello) return { ok: { members: node.members.map((client) => ({ client })) } };
    return { ok: { session: 7, limits: {}, cluster, store, members: node.members } };
  });
  return node;
}

test("a member is asked only after the list has failed", async (t) => {
  const given = await recording(t);
  const member = await recording(t);
  given.members = [given.address, member.address];
  const db = await connected(t, given.address);
  await db.put("a", "1");
  assert.deepEqual([member.asked, given.asked.includes("members")], [[], false]);
  given.refusal = "no_leader";
  await db.put("a", "2");
  assert.ok(member.asked.includes("put"));
});

test("a member that joins is learned, and one that leaves is forgotten", async () => {
  const socket = { address: "given:1", store: 1 };
  const book = new AddressBook([socket.address]);
  book.update(socket, ["given:1", "left:1", "led:1"]);
  book.addLeader("led:1");
  book.updatedAt -= 30_000;
  const stop = new AbortController();
  const ask = async () => ({ members: [{ client: "given:1" }, { client: "joined:1" }] });
  const refreshing = new Scout(book, undefined, stop.signal).refresh(socket, ask, stop.signal);
  await eventually(() => book.spare()[0] !== "left:1").finally(() => stop.abort());
  await refreshing;
  assert.deepEqual([book.usable(), book.spare()], [["given:1"], ["joined:1"]]);
});

for (const kind of [{ cluster: "staging" }, { store: 2 }, { refusal: "unauthenticated" }]) {
  test(`a stranger gets no call and ends none: ${JSON.stringify(kind)}`, async (t) => {
    const given = await recording(t);
    const stranger = await recording(t, kind);
    given.members = [given.address, stranger.address];
    stranger.members = [stranger.address];
    const db = await connected(t, given.address);
    given.refusal = "no_leader";
    const write = db.put("a", "1");
    await eventually(() => stranger.asked.length > 1);
    given.refusal = undefined;
    await write;
    assert.deepEqual(new Set(stranger.asked), new Set(["look"]));
  });
}

test("a silent learned address does not delay the return to the list", async (t) => {
  const given = await recording(t);
  const hole = await listen(t, (socket) => socket.resume());
  given.members = [hole.address];
  const db = await connected(t, given.address);
  given.refusal = "no_leader";
  const write = db.put("a", "1");
  await eventually(() => hole.sockets.length > 0);
  given.refusal = undefined;
  await write;
  assert.ok(!hole.sockets[0].readableEnded, "the client has waited for that dial to end");
});

test("addresses that cannot mean the member are ignored", () => {
  const remote = ["db2:1", "10.0.0.2:1", "[fd00::2]:1"];
  const loopback = ["127.0.0.2:1", "LocalHost:1", "[::1]:1", "[::ffff:127.0.0.1]:1"];
  const useless = ["0.0.0.0:1", "[::]:1", "", "db3", "db3:1/path", "user@db3:1", null];
  for (const address of ["db1:1", "127.0.0.1:1", "a:b@[::1]:2/c"]) {
    const book = new AddressBook([address]);
    book.update({ address, store: 1 }, [...remote, ...useless, ...loopback]);
    assert.deepEqual(book.spare(), address === "db1:1" ? remote : [...remote, ...loopback]);
  }
});
