// What comes from the program or from the port never changes data, leaks a token or crashes.

import assert from "node:assert/strict";
import { test } from "node:test";
import { inspect } from "node:util";

import { NotExecuted, Txn, Unknown, connect } from "../src/index.js";
import { encode } from "../src/encode.js";
import { collect, eventually, mockNode, mockServer, setUp } from "./support.js";

const token = "0123456789abcdef0123456789abcdef";

function assertNoToken(value) {
  const texts = [
    inspect(value, { depth: null, showHidden: true, getters: true }),
    inspect(value, { depth: null, showHidden: true, customInspect: false }),
    inspect({ ...value }, { depth: null }),
    JSON.stringify(value),
    String(value),
  ];
  for (const text of texts) assert.ok(!text.includes(token), text);
}

test("a Buffer as prefix is not changed", async (t) => {
  const { db } = await setUp(t);
  await db.transaction(new Txn().put("user1", "").put("user2", ""));
  const prefix = Buffer.from("user1");
  assert.equal((await collect(db.scan({ prefix }))).length, 1);
  assert.equal((await db.readAll({ prefix })).entries.length, 1);
  assert.equal((await db.follow({ prefix }).next()).value.entry.name, "user1");
  await db.deleteRange({ prefix });
  assert.deepEqual((await collect(db.scan({ prefix: "" }))).map(({ name }) => name), ["user2"]);
});

test("changing a Buffer after a call does not change what is sent", async (t) => {
  const { db } = await setUp(t);
  const bytes = Buffer.from("a");
  const put = db.put(bytes, bytes);
  const txn = new Txn().ifValue(bytes, bytes).append(bytes, bytes);
  const scan = db.scan({ start: bytes, end: "b" });
  const watch = db.watch({ key: bytes, fromRevision: 2 });
  const follow = db.follow({ prefix: bytes });
  const place = db.lock("job", ({ key }) => db.get(key), { holder: bytes });
  bytes.fill("z");
  await put;
  assert.equal((await place).text, "a");
  assert.equal((await db.transaction(txn)).succeeded, true);
  assert.equal((await scan.next()).value.text, "aa");
  assert.equal((await watch.next()).value.entry.text, "a");
  assert.equal((await follow.next()).value.entry.text, "aa");
});

test("a retry sends the same bytes, and only within a session", async (t) => {
  const bytes = Buffer.from("a");
  const received = [];
  const address = await mockNode(t, ({ append }) => {
    if (!append) return undefined;
    received.push(Buffer.from(append.value).toString());
    bytes.fill("z");
    return received.length % 2 ? { error: { code: "timeout", message: "slow" } } : undefined;
  });
  const db = await connect(address);
  const sessionless = await connect(address, { sessionless: true });
  t.after(() => Promise.all([db.close(), sessionless.close()]));
  await db.append("log", bytes);
  await assert.rejects(sessionless.append("log", "b"), Unknown);
  assert.deepEqual(received, ["a", "a", "b"]);
});

test("text comes back unchanged, and bad text or options write nothing", async (t) => {
  const { db } = await setUp(t);
  await assert.rejects(db.put("🔑".slice(0, 1), ""), /surrogate/);
  await assert.rejects(db.put("a", "", { expire: 1000 }), /expire/);
  await assert.rejects(db.put("a", "", 1000), /options/);
  await assert.rejects(db.putIf("a", "", null, { lease: 5 }), /lease/);
  await assert.rejects(db.lock("a", () => {}, { timeout: 5 }), /timeout/);
  assert.throws(() => new Txn().put("a", "", { tll: 1000 }), /tll/);
  assert.deepEqual(await collect(db.scan({ prefix: "" })), []);
  await db.put("\uFEFF🔑", "\uFEFF[1]");
  const entry = await db.get("\uFEFF🔑");
  assert.deepEqual([entry.name, entry.text, entry.json()], ["\uFEFF🔑", "\uFEFF[1]", [1]]);
});

test("no object shows the token", async (t) => {
  const { db } = await setUp(t, { token });
  await db.lock("job", (lock) => {
    [db, lock, lock.lease, lock.signal, db.watch({ key: "a" })].forEach(assertNoToken);
  });
});

test("no error shows the token", async (t) => {
  const quoting = await mockNode(t, () => ({ error: { code: "bad_request", message: token } }));
  const closing = await mockServer(t, (socket) => socket.close(1008, `what is ${token}?`));
  const foreign = await mockServer(t, (socket) => socket.send("hello"));
  const attempts = await Promise.allSettled([
    connect(token),
    connect(quoting, token),
    connect(quoting, { token: [token] }),
    connect(quoting, { token }),
    connect(closing, { token, deadline: 500 }),
    connect(`ws://user:${token}@${foreign}`, { deadline: 500 }),
    connect(`ws://${foreign}/?token=${token}`, { deadline: 500 }),
  ]);
  for (const { reason } of attempts) {
    assert.ok(reason instanceof Error);
    assertNoToken(reason);
  }
});

const FOREIGN_ANSWERS = [
  "hello",
  "99999999999999",
  Buffer.from("c1c1c1", "hex"),
  Buffer.from("ddffffffff", "hex"),
  Buffer.from("a2ffff", "hex"),
  Buffer.alloc(50_000, 0x91),
  Buffer.alloc(200_000, 1),
  ...[null, {}, { ok: 1 }, { ok: {} }, { error: 1 }, { event: {} }].map((bad) => encode([0, bad])),
  encode([0, { error: { code: "not_leader", message: "", leader: { address: {} } } }]),
];

test("another program on the port is named in the error", async (t) => {
  await Promise.all(FOREIGN_ANSWERS.map(async (answer) => {
    const address = await mockServer(t, (socket) => socket.send(answer));
    // On a busy machine, the deadline can pass before the first answer.
    await eventually(async () => {
      const error = await connect(address, { deadline: 1000 }).catch((reason) => reason);
      assert.ok(error instanceof NotExecuted);
      return error.message.includes("another program");
    });
  }));
});

test("a client skips an address that another program uses", async (t) => {
  const { cluster } = await setUp(t);
  const echo = await mockServer(t, (socket, data) => socket.send(data));
  const db = await connect([echo, cluster.endpoints]);
  t.after(() => db.close());
  await db.put("a", "1");
  assert.equal((await db.follow({ prefix: "a" }).next()).value.entry.text, "1");
});

test("a number that is too large is not reported as too small", async (t) => {
  const { db } = await setUp(t);
  await assert.rejects(db.put("a", "", { ttl: 1e18 }), /below 2\^53/);
  await assert.rejects(collect(db.scan({ prefix: "", limit: 1e18 })), /below 2\^53/);
});

test("an unknown outcome never says that nothing was done", () => {
  const refusal = "node 2 knows no leader: nothing was done, retry after a pause";
  assert.match(new Unknown(1, 2, refusal).message, /\): node 2 knows no leader$/);
});
