// The pages of a scan when the cluster is recreated between them.

import assert from "node:assert/strict";
import { rm } from "node:fs/promises";
import { test } from "node:test";

import { Compacted, connect } from "../src/index.js";
import { setUp } from "./support.js";

test("a scan does not use its revision in another store", async (t) => {
  const { cluster, db } = await setUp(t, { config: "[limits]\nrange_page_entries = 1" });
  await db.put("a", "lost");
  const revision = await db.put("b", "lost");
  const newest = db.scan({ prefix: "" });
  const chosen = db.scan({ prefix: "", revision });
  for (const scan of [newest, chosen]) assert.equal((await scan.next()).value.text, "lost");
  await cluster.kill(1);
  await rm(`${cluster.folder}/n1`, { recursive: true });
  await cluster.start(1);
  const other = await connect(cluster.endpoints, { deadline: 30_000 });
  for (const value of ["first", "at the same revision", "current"]) await other.put("b", value);
  await other.close();
  for (const scan of [newest, chosen]) await assert.rejects(scan.next(), Compacted);
});
