// With `relay`, a follower serves the client.

import assert from "node:assert/strict";
import { test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";

import { decode } from "../src/decode.js";
import { encode } from "../src/encode.js";
import { connect } from "../src/index.js";
import { PATIENCE_MS } from "../src/socket.js";
import { collect, eventually, mockNode, mockServer, setUp } from "./support.js";

test("a client stays at a follower, which relays its writes in order", async (t) => {
  const config = "[raft]\nelection_timeout_ms = 3000";
  const { cluster, db: direct } = await setUp(t, { nodes: 3, config });
  const { node: leader } = await direct.call("status", {});
  const follower = cluster.clients[leader % 3];
  const logged = [];
  const log = (text) => logged.push(text);
  let db;
  t.after(() => db?.close());
  // A follower redirects clients until it has caught up.
  await eventually(async () => {
    await db?.close();
    logged.length = 0;
    db = await connect(follower, { relay: true, deadline: 30_000, log });
    return logged.length === 1;
  });

  // More than one window.
  const parts = Array.from({ length: 1500 }, (_, index) => String(index).padStart(4, "0"));
  const appends = parts.map((part) => db.append("log", part));
  await appends[0];
  assert.deepEqual(logged, [`connected to ${follower}`]);
  assert.deepEqual(await Promise.all(appends), parts.map((_, index) => 4 * (index + 1)));
  assert.equal((await db.get("log")).text, parts.join(""));
});

test("only the session asks for relaying", async (t) => {
  for (const [relay, expected] of [[undefined, "near"], [false, undefined], [true, "always"]]) {
    const asked = [];
    const address = await mockNode(t, ({ hello }) => {
      if (!hello) return { ok: { revision: 1 } };
      asked.push(hello.relay);
    });
    const db = await connect(address, { relay });
    t.after(() => db.close());
    collect(db.watch({ key: "a" })).catch(() => {});
    await eventually(() => asked.length >= 2);
    assert.deepEqual(asked.slice(0, 2), [expected, undefined]);
    await db.close();
  }
});

for (const slow of ["hello", "append"]) {
  test(`keepalives keep the client waiting for a slow ${slow}`, async (t) => {
    const sockets = new Set();
    let answered = Promise.resolve();
    async function answer(socket, [id, op]) {
      for (let signs = op[slow] ? 17 : 0; signs > 0; signs--) {
        socket.send(new Uint8Array());
        await sleep(PATIENCE_MS / 10);
      }
      socket.send(encode([id, { ok: { session: 7, limits: {}, length: 1 } }]));
    }
    const address = await mockServer(t, (socket, data) => {
      sockets.add(socket);
      // Answer in order, so that only keepalives, not a ping's answer, keep the client waiting.
      for (const request of decode(data)) answered = answered.then(() => answer(socket, request));
    });
    const db = await connect(address, { relay: true });
    t.after(() => db.close());
    assert.equal(await db.append("log", "a"), 1);
    assert.equal(sockets.size, 1);
    await db.close();
  });
}
