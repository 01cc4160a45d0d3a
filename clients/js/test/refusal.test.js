// The reason for which a node refuses a connection reaches the program.

import assert from "node:assert/strict";
import { test } from "node:test";

import { connect, Unknown } from "../src/index.js";
import { mockNode, setUp } from "./support.js";

for (const nodes of [1, 3]) {
  test(`a leader of ${nodes} at its limit of connections is quoted`, async (t) => {
    const config = "[limits]\nconnections_per_address = 1\n[raft]\nelection_timeout_ms = 3000";
    // A follower would relay a client that seems distant, as on a busy machine.
    const relay = false;
    const { cluster, db } = await setUp(t, { nodes, config, relay });
    await db.put("a", "1");
    const second = connect(cluster.endpoints, { deadline: 5000, relay }).then((it) => it.close());
    await assert.rejects(second, /limits\.connections_per_address/);
  });
}

test("out of space is final and holds back no delete", { timeout: 60_000 }, async (t) => {
  const { cluster } = await setUp(t, { nodes: 1, config: "quota_bytes = 1048576" });
  const db = await connect(cluster.endpoints, { deadline: 3_600_000 });
  t.after(() => db.close());
  const fill = async () => {
    for (let number = 0; number < 100; number++) await db.put(`${number}`, "v".repeat(100_000));
  };
  await assert.rejects(fill, { code: "overloaded", message: /out of space/ });
  await db.delete("0");
  assert.equal(await db.get("0"), null);
});

test("an operator's command in doubt is never reported as not executed", async (t) => {
  const codes = ["unknown_outcome", "bad_request"];
  const address = await mockNode(t, (op) => {
    if (op.resolve) return { ok: { state: "not_executed" } };
    return op.remove_member && { error: { code: codes.shift(), message: "no" } };
  });
  const db = await connect(address);
  try {
    const error = await db.call("remove_member", { id: 3 }).catch((thrown) => thrown);
    assert.ok(error instanceof Unknown);
    await assert.rejects(db.resolve(error), Unknown);
  } finally {
    await db.close();
  }
});
