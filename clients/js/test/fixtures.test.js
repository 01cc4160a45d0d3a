// The cluster for tests can require tokens.

import assert from "node:assert/strict";
import { test } from "node:test";

import { connect } from "../src/index.js";
import { startCluster } from "../src/testing.js";

test("a cluster with tokens serves only what a token allows", async (t) => {
  const cluster = await startCluster({ tokens: true });
  t.after(() => cluster.stop());
  await assert.rejects(connect(cluster.endpoints), { code: "unauthenticated" });
  const token = await cluster.createToken("app", "--role", "writer", "--prefix", "app/");
  const app = await connect(cluster.endpoints, { token });
  const admin = await connect(cluster.endpoints, { token: cluster.adminToken });
  try {
    await app.put("app/a", "1");
    await assert.rejects(app.queue("mail").put("hello"), /--queue mail/);
    assert.equal((await admin.get("app/a")).text, "1");
    await assert.rejects(cluster.createToken("app", "--role", "reader"), /already exists/);
  } finally {
    await Promise.all([app.close(), admin.close()]);
  }
});
