// What the tests share.

import assert from "node:assert/strict";
import { once } from "node:events";
import { setTimeout as sleep } from "node:timers/promises";

import { WebSocketServer } from "ws";

import { connect } from "../src/index.js";
import { decode } from "../src/decode.js";
import { encode } from "../src/encode.js";
import { startCluster } from "../src/testing.js";

export { collect, together } from "./helpers.js";

/** Starts a cluster and a client that end with the test. `config` is added to `[storage]`. */
export async function setUp(t, { nodes = 1, config = "", ...settings } = {}) {
  const more = `[storage]\npreallocate_bytes = 1_048_576\n${config}\n`;
  const cluster = await startCluster({ nodes, more });
  const db = await connect(cluster.endpoints, { deadline: 30_000, ...settings });
  t.after(async () => {
    await db.close();
    await cluster.stop();
  });
  return { cluster, db };
}

export async function eventually(condition) {
  const limit = performance.now() + 20_000;
  while (!(await condition())) {
    assert.ok(performance.now() < limit, `never true: ${condition}`);
    await sleep(10);
  }
}

/** The number of watches on a node. */
export async function watchCount(cluster, id = 1) {
  const metrics = await (await fetch(`http://${cluster.clients[id - 1]}/metrics`)).text();
  return Number(/^quorate_\w*watches\w*\b.* (\d+)$/m.exec(metrics)[1]);
}

/** Starts a websocket server that ends with the test, and returns its address. */
export async function mockServer(t, onMessage) {
  const server = new WebSocketServer({ host: "127.0.0.1", port: 0 });
  server.on("connection", (socket) => socket.on("message", (data) => onMessage(socket, data)));
  await once(server, "listening");
  t.after(() => {
    for (const socket of server.clients) socket.terminate();
    server.close();
  });
  return `127.0.0.1:${server.address().port}`;
}

/**
 * Starts a mock node and its client. The node records each request, and answers it with a plain ok
 * unless `takes` returns true. The test can then call the request's `ok` or `refuse` at any time.
 */
export async function scripted(t, takes, { limits = {}, ...settings } = {}) {
  const requests = [];
  let db = null;
  t.after(() => db?.close());
  const address = await mockServer(t, (socket, data) => {
    for (const [id, op, acked = 0] of decode(data)) {
      const [[name, args]] = Object.entries(op);
      if (name === "hello") socket.hello = args;
      const ok = (result = {}) => socket.send(encode([id, { ok: result }]));
      const refuse = (code, more) => {
        socket.send(encode([id, { error: { code, message: "on purpose", ...more } }]));
      };
      const request = { id, name, args, acked, socket, ok, refuse };
      const number = requests.push(request);
      const usual = { session: args.session ?? number, limits, lease: number, state: "turn" };
      if (!takes(request)) ok(usual);
    }
  });
  const all = (name) => requests.filter((request) => request.name === name);
  /** Waits for a request with that name, counted from 1. */
  const nth = async (name, count) => {
    await eventually(() => all(name).length >= count);
    return all(name)[count - 1];
  };
  const defaults = { deadline: 30_000, relay: false, learnMembers: false };
  db = await connect(address, { ...defaults, ...settings });
  return { db, address, all, nth };
}

/** Starts an increment at a `scripted` node, and gives it up once it has arrived. */
export async function giveUp({ db, all, nth }) {
  const stop = new AbortController();
  const ending = db.increment("n", 1, { signal: stop.signal }).catch((error) => error);
  const request = await nth("increment", all("increment").length + 1);
  stop.abort();
  return { request, unknown: await ending };
}

/** Starts a mock node. `answer` returns the result for an operation, or nothing for a plain ok. */
export function mockNode(t, answer) {
  return mockServer(t, (socket, data) => {
    for (const [id, op] of decode(data)) {
      const ok = op.hello ? { session: op.hello.session ?? 7, limits: {} } : {};
      socket.send(encode([id, answer(op) ?? { ok }]));
    }
  });
}
