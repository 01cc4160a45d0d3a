// With default settings, the client uses the node that serves it best.

import assert from "node:assert/strict";
import { describe, test } from "node:test";

import { Unknown, connect } from "../src/index.js";
import { sites } from "./sites.js";
import { eventually } from "./support.js";

const STALE = { key: "a", consistency: "stale" };

async function open(t, nodes, settings) {
  const db = await connect(nodes.map((node) => node.address), { deadline: 30_000, ...settings });
  t.after(() => db.close());
  return db;
}

const writer = async (db) => (await db.call("put", {})).node;
const reader = async (db) => (await db.call("get", STALE)).node;
const reaches = (ask, db, node) => eventually(async () => (await ask(db)) === node.id);

describe("nodes that are far apart", { concurrency: 4 }, () => {
  for (const sessionless of [false, true]) {
    const kind = sessionless ? "without a session" : "with a session";

    test(`the nearest node serves though it is listed last, ${kind}`, async (t) => {
      const { leader, far, near } = await sites(t);
      leader.delayMs = 1500;
      far.delayMs = 1500;
      const db = await open(t, [leader, far, near], { sessionless });
      assert.equal(await writer(db), near.id);
      assert.equal(await reader(db), near.id);
      assert.deepEqual([...leader.requests, ...far.requests], []);
    });

    test(`without a relay, a follower that is current answers stale reads, ${kind}`, async (t) => {
      const { leader, near } = await sites(t);
      near.relays = "never";
      const states = [];
      const db = await open(t, [near], { sessionless, onState: (state) => states.push(state) });
      assert.equal(await writer(db), leader.id);
      states.length = 0;
      await reaches(reader, db, near);
      await eventually(() => near.count("status") > 0);
      leader.revision = 2;
      await writer(db);
      assert.equal(await reader(db), leader.id);
      near.revision = 2;
      assert.equal(await reader(db), near.id);
      assert.deepEqual(states, []);
    });
  }

  test("stale reads go on when the near node vanishes", async (t) => {
    const { leader, near } = await sites(t);
    near.relays = "never";
    const db = await open(t, [near]);
    await reaches(reader, db, near);
    near.isReachable = false;
    assert.equal(await reader(db), leader.id);
  });

  test("stale reads and sessionless clients need no leader", async (t) => {
    const { leader, near } = await sites(t);
    const db = await open(t, [near]);
    leader.isReachable = false;
    near.leader = null;
    const writing = writer(db);
    await eventually(() => db.state === "connecting");
    assert.equal(await reader(db), near.id);
    assert.equal(await reader(await open(t, [near], { sessionless: true })), near.id);
    near.leader = near;
    assert.equal(await writing, near.id);
  });

  test("writes pass through a follower until the leader can be reached", async (t) => {
    const { leader, near } = await sites(t);
    leader.isReachable = false;
    near.relays = "unreachable";
    const db = await open(t, [near]);
    assert.equal(await writer(db), near.id);
    leader.isReachable = true;
    await reaches(writer, db, leader);
  });

  test("the client leaves a cut-off node, and still sees its write when it returns", async (t) => {
    const { leader, near } = await sites(t);
    const db = await open(t, [near]);
    near.leader = null;
    leader.revision = 2;
    assert.equal(await writer(db), leader.id, "the welcome has named the leader's address");
    near.leader = leader;
    await reaches(writer, db, near);
    const reading = db.call("get", STALE);
    await eventually(() => near.count("get") >= 2);
    near.revision = 2;
    assert.equal((await reading).revision, 2);
  });

  test("a silent leader is left as soon as another is known", async (t) => {
    const { leader, near } = await sites(t);
    near.relays = "never";
    leader.delayMs = 0;
    const lines = [];
    const db = await open(t, [leader, near], { log: (line) => lines.push(line) });
    leader.isReachable = false;
    near.leader = near;
    assert.equal(await writer(db), near.id);
    assert.doesNotMatch(lines.join(), /no answer for/);
  });

  test("a slow node that answers pings is not left", async (t) => {
    const { leader, near } = await sites(t);
    const db = await open(t, [near]);
    near.ignores = ["put"];
    await assert.rejects(db.put("a", "1", { deadline: 2500 }), Unknown);
    assert.equal(near.count("put") + leader.count("put"), 1);
  });

  test("large requests get more time after a silence", async (t) => {
    const { leader } = await sites(t);
    const lines = [];
    const db = await open(t, [leader], { log: (line) => lines.push(line) });
    leader.ignores = ["put", "ping"];
    const writing = db.put("a", new Uint8Array(100_000));
    await eventually(() => leader.count("put") === 2);
    leader.ignores = ["ping"];
    await writing;
    assert.match(lines.join(), /no answer for 2000 ms.*no answer for 4000 ms/);
  });
});

test("a client connects although every handshake outlasts the silence", async (t) => {
  const nodes = Object.values(await sites(t));
  for (const node of nodes) node.delayMs = 2500;
  const db = await connect(nodes.map((node) => node.address), { deadline: 30_000 });
  t.after(() => db.close());
  await db.put("a", "1");
});
