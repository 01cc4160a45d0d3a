// The reason for which a node refuses a connection reaches the program.

import assert from "node:assert/strict";
import { test } from "node:test";

import { connect } from "../src/index.js";
import { setUp } from "./support.js";

for (const nodes of [1, 3]) {
  test(`a leader of ${nodes} at its limit of connections is quoted`, async (t) => {
    const config = "[limits]\nconnections_per_address = 1\n[raft]\nelection_timeout_ms = 1500";
    const { cluster, db } = await setUp(t, { nodes, config });
    await db.put("a", "1");
    const second = connect(cluster.endpoints, { deadline: 3000 }).then((other) => other.close());
    await assert.rejects(second, /limits\.connections_per_address/);
  });
}
