// A client stays with its cluster, although one of its addresses leads to another.

import assert from "node:assert/strict";
import { readFile, rm, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { test } from "node:test";

import { decode } from "../src/decode.js";
import { encode } from "../src/encode.js";
import { connect } from "../src/index.js";
import { sites } from "./sites.js";
import { eventually, mockNode, mockServer, setUp, together } from "./support.js";

const welcome = (cluster, more) => ({ ok: { session: 7, limits: {}, cluster, ...more } });
const refusal = (code, cluster) => ({ error: { code, message: "on purpose", cluster } });

/** Replaces a cluster of one node with an empty one of the name "staging". */
async function becomeStaging(cluster) {
  await cluster.kill(1);
  await rm(join(cluster.folder, "n1"), { recursive: true });
  const file = join(cluster.folder, "config.toml");
  await writeFile(file, (await readFile(file, "utf8")).replace('"test"', '"staging"'));
  await cluster.start(1, "readyz");
}

async function connected(t, endpoints, settings) {
  const db = await connect(endpoints, { deadline: 30_000, log: () => {}, ...settings });
  t.after(() => db.close());
  return db;
}

test("a client keeps its first cluster, and waits for the one that it names", async (t) => {
  const { cluster: own } = await setUp(t);
  const { cluster: staging, db: moved } = await setUp(t, { log: () => {} });
  await becomeStaging(staging);
  await assert.rejects(moved.put("order", "1", { deadline: 1500 }), { code: "unreachable" });
  const direct = await connected(t, staging.endpoints);
  await direct.put("name", "staging");

  const both = [staging.endpoints, own.endpoints];
  for (const list of [both, both.toReversed()]) {
    await assert.rejects(connect(list), { code: "bad_request", message: /different clusters/ });
  }

  const logged = [];
  const db = await connected(t, both, { cluster: "test", log: (line) => logged.push(line) });
  const changes = db.watch({ key: "order" });
  await changes.started;
  await own.kill(1);
  await eventually(() => db.state === "connecting");
  const write = db.put("order", "1");
  const stale = db.get("name", { consistency: "stale", deadline: 1500 });
  await assert.rejects(stale, { code: "unreachable" });
  await own.start(1);
  assert.equal(await write, (await changes.next()).value.revision);
  assert.equal(await direct.get("order"), null);
  const reason = 'the node belongs to cluster "staging", not to "test"';
  const warnings = logged.filter((line) => line.includes("is not used"));
  assert.deepEqual(warnings, [`${staging.endpoints} is not used: ${reason}`]);
});

for (const code of ["session_expired", "unauthenticated"]) {
  test(`${code} from another cluster ends no session or call`, async (t) => {
    let refusals = 0;
    let isAway = false;
    const sessions = [];
    const own = await mockNode(t, ({ hello }) => {
      if (isAway && refusals < 2) return refusal("no_leader");
      if (hello && hello.session !== 0) sessions.push(hello.session);
      return hello && welcome("prod");
    });
    const other = await mockNode(t, () => {
      if (!isAway) return refusal("no_leader");
      refusals += 1;
      return refusal(code, "staging");
    });
    const db = await connected(t, [own, other], { cluster: "prod", relay: false });
    isAway = true;
    await db.put("a", "1");
    assert.deepEqual(sessions, [null, 7]);
  });
}

test("members are not asked for their name", async (t) => {
  const sessions = [];
  const answer = ({ hello }) => {
    if (hello) sessions.push(hello.session);
    return welcome("prod", { members });
  };
  const members = [await mockNode(t, answer), await mockNode(t, answer)];
  await connected(t, members);
  assert.deepEqual(sessions, [null]);
});

test("the name comes from the environment, and a warning goes to the console", async (t) => {
  const warn = t.mock.method(console, "warn", () => {});
  process.env.QUORATE_ENDPOINTS = await mockNode(t, () => welcome("staging"));
  process.env.QUORATE_CLUSTER = "prod";
  t.after(() => ["ENDPOINTS", "CLUSTER"].forEach((name) => delete process.env[`QUORATE_${name}`]));
  await assert.rejects(connect(undefined, { deadline: 2000 }), { code: "unreachable" });
  assert.match(warn.mock.calls[0].arguments[0], /belongs to cluster "staging", not to "prod"/);
});

test("a leader whose address leads to another cluster is reached through a follower", async (t) => {
  const { leader, far } = await sites(t);
  leader.address = await mockNode(t, () => welcome("staging"));
  await (await connected(t, far.address, { cluster: "prod" })).put("a", "1");
  assert.equal(far.count("put"), 1);
});

/** Starts a mock that accepts these tokens. */
function nodeOf(t, cluster, tokens, state = () => "up") {
  return mockServer(t, (socket, data) => {
    if (state() === "down") return socket.terminate();
    for (const [id, { hello }] of decode(data)) {
      const isKnown = tokens.includes(hello?.token);
      const greeting = isKnown ? welcome(cluster) : refusal("unauthenticated", cluster);
      const result = hello ? greeting : { ok: {} };
      socket.send(encode([id, state() === "up" ? result : refusal("no_leader", cluster)]));
    }
  });
}

test("a revoked token is refused after a failover", async (t) => {
  const tokens = ["good"];
  const isOver = () => tokens.length === 0;
  const leader = await nodeOf(t, "prod", tokens, () => (isOver() ? "down" : "up"));
  const follower = () => nodeOf(t, "prod", tokens, () => (isOver() ? "up" : "electing"));
  const list = [leader, ...(await together(2, follower))];
  const db = await connected(t, list, { cluster: "prod", token: "good", relay: false });
  tokens.pop();
  await assert.rejects(db.get("a"), { code: "unauthenticated" });
});

test("a refusal of another cluster does not hide the named one", async (t) => {
  const list = [await nodeOf(t, "staging", []), await nodeOf(t, "prod", ["good"])];
  await (await connected(t, list, { cluster: "prod", token: "good" })).put("a", "1");
  const refused = connected(t, list, { cluster: "prod", token: "wrong" });
  await assert.rejects(refused, { code: "unauthenticated" });
});

/** Starts a follower, and the node of another store that answers at its leader's address. */
async function twins(t) {
  const { leader: twin, near: given } = await sites(t);
  Object.assign(twin, { delayMs: 0, store: 2 });
  Object.assign(given, { store: 1, relays: "unreachable" });
  return { given, twin };
}

for (const learnMembers of [false, true]) {
  for (const hasLed of [false, true]) {
    test(`no redirect leads to another store (${learnMembers}, ${hasLed})`, async (t) => {
      const { given, twin } = await twins(t);
      given.leader = hasLed ? given : twin;
      const db = await connect(given.address, { learnMembers, log: () => {} });
      t.after(() => db.close());
      given.leader = twin;
      await db.put("a", "1");
      assert.deepEqual([twin.count("hello") > 0, twin.count("put")], [true, 0]);
    });
  }
}

test("a client that cannot be relayed says why it avoids the leader", async (t) => {
  for (const [store, reason] of [[1, /another store/], [0, /confirms/]]) {
    const { given } = await twins(t);
    given.store = store;
    const settings = { relay: false, deadline: 3000, log: () => {} };
    await assert.rejects(connect(given.address, settings).then((db) => db.close()), reason);
  }
});

test("a follower vouches for its leader", async (t) => {
  const { given, twin: leader } = await twins(t);
  leader.store = given.store;
  const db = await connect(given.address, { relay: false });
  t.after(() => db.close());
  await db.put("a", "1");
  assert.equal(leader.count("put"), 1);
});
