// The client works in a program that is paused, behind a balancer, or about to end.

import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { once } from "node:events";
import { createServer } from "node:net";
import { test } from "node:test";
import { promisify } from "node:util";

import { Client, connect } from "../src/index.js";
import { Socket } from "../src/socket.js";
import { eventually, mockNode, scripted } from "./support.js";

for (const sessionless of [false, true]) {
  test(`after a pause, writes wait for a new ping (sessionless: ${sessionless})`, async (t) => {
    let holdsPings = false;
    const limits = { session_ttl_ms: 600_000 };
    const takes = ({ name }) => holdsPings && name === "ping";
    const { db, all, nth } = await scripted(t, takes, { limits, sessionless });
    holdsPings = true;
    const early = db.call("ping", {});
    const beforePause = await nth("ping", 2);
    const later = Date.now() + 31_000;
    t.mock.method(Date, "now", () => later);
    beforePause.ok();
    await early;
    const writing = Promise.all([db.put("a", "1"), db.increment("a")]);
    // A renewal skips the queue, so it would arrive after any write that was sent.
    await db.call("lease_keep_alive", { lease: 1 });
    assert.deepEqual([all("put"), all("increment")], [[], []]);
    holdsPings = false;
    for (const ping of all("ping").slice(2)) ping.ok();
    await writing;
    assert.ok(all("put")[0].id < all("increment")[0].id);
  });
}

/** An address that accepts connections and never answers. */
async function hole(t) {
  const sockets = [];
  const server = createServer((socket) => sockets.push(socket.on("error", () => {}).resume()));
  await once(server.listen(0, "127.0.0.1"), "listening");
  t.after(() => {
    sockets.forEach((socket) => socket.destroy());
    server.close();
  });
  return { address: `127.0.0.1:${server.address().port}`, sockets };
}

test("a leader's address that has never answered delays no listed one", async (t) => {
  const { address, sockets } = await hole(t);
  const leader = { id: 2, address };
  const balancer = await mockNode(t, ({ hello }) => {
    if (!hello || sockets.length > 0) return undefined;
    return { error: { code: "not_leader", message: "on purpose", leader } };
  });
  // Dials then time out only after a minute, unlike the short wait for a new address.
  const set = globalThis.setTimeout;
  t.mock.method(globalThis, "setTimeout", (callback, delayMs, ...args) => {
    return set(callback, delayMs >= 500 && delayMs <= 2000 ? 60_000 : delayMs, ...args);
  });
  const db = await connect(balancer, { deadline: 20_000 });
  await db.close();
});

test("a watch tries the other nodes before the one that has just failed it", async (t) => {
  const watched = [];
  const node = (name) => mockNode(t, ({ watch }) => {
    if (watch) watched.push(name);
    return watch && name === "first" ? { event: { revision: 1, events: [] } } : undefined;
  });
  const db = await connect([await node("first"), await node("second")]);
  t.after(() => db.close());
  db.watch({ key: "a", fromRevision: 1 });
  await eventually(() => watched.length >= 2);
  assert.notEqual(watched[0], watched[1]);
});

test("a closed client lets the process end, also if its node is frozen", async (t) => {
  const { address } = await scripted(t, ({ name, socket }) => {
    if (name === "put") socket.pause();
    return name === "put";
  });
  // The platform's own class would wait for the frozen node.
  const program = `
    globalThis.WebSocket = class { constructor() { process.exit(3); } };
    const db = await (await import("quorate-client")).connect("${address}");
    await db.put("a", "1", { deadline: 100 }).catch(() => {});
    await db.close();`;
  const options = { cwd: new URL("..", import.meta.url), timeout: 25_000 };
  await promisify(execFile)(process.execPath, ["--input-type=module", "-e", program], options);
});

test("a call that a closed client never sent invites no retry", async (t) => {
  const db = new Client((await hole(t)).address);
  const calls = [db.get("a"), db.put("a", "1"), db.queue("a").put("1"), db.lease()];
  const refused = calls.map((call) => assert.rejects(call, { code: "closed", mayRetry: false }));
  await Promise.all([db.close(), ...refused]);
});

test("a setting that no connection can use is not reported as an outage", async (t) => {
  const db = new Client((await hole(t)).address, { tokenFile: "/no/such/file" });
  t.after(() => db.close());
  await assert.rejects(db.view({ prefix: "a" }), { code: "bad_request", message: /tokenFile/ });
});

test("a bug while dialing is not reported as an outage", async (t) => {
  const { address } = await hole(t);
  const { default: http } = await import("node:http");
  t.mock.method(http, "request", () => null.property);
  const refusal = { code: "bad_request", mayRetry: false, message: /TypeError/ };
  await assert.rejects(connect(address), refusal);
});

test("a page whose connection fails is told that its origin may be forbidden", (t) => {
  globalThis.location = new URL("https://app.example");
  t.after(() => delete globalThis.location);
  const reasonAt = (address) => {
    const webSocket = { close() {} };
    const socket = new Socket(webSocket, address);
    // A browser's event has no message.
    webSocket.onerror(new Event("error"));
    return socket.closeReason.message;
  };
  assert.match(reasonAt("db1:7101"), /http.allowed_origins lacks https:..app.example/);
  assert.equal(reasonAt("app.example:443/quorate"), "no connection");
});
