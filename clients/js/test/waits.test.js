// Waiting uses the session's connection, and a limit on waits or watches is reported by name.

import assert from "node:assert/strict";
import { test } from "node:test";

import { eventually, scripted, setUp } from "./support.js";

test("a wait beyond the limit fails with its name, and one that is cancelled ends", async (t) => {
  const { db } = await setUp(t, { config: "[limits]\nwatches = 2" });
  const stop = new AbortController();
  const workers = [1, 2, 3].map(() => db.queue("q").take({ signal: stop.signal }));
  await assert.rejects(Promise.race(workers), /limits\.watches/);
  await assert.rejects(db.lock("a", assert.fail), /limits\.watches/);
  stop.abort();
  await Promise.allSettled(workers);
  assert.equal(await db.lock("a", () => "ran"), "ran");
});

test("what needs a watch fails at the limit of connections with its name", async (t) => {
  const { db } = await setUp(t, { config: "[limits]\nconnections_per_address = 1" });
  db.deadline = Infinity;
  for (const start of [
    () => db.view({ prefix: "a" }),
    () => db.watch({ prefix: "a" }).next(),
    () => db.follow({ prefix: "a" }).next(),
    () => db.election("a").leaders().next(),
  ]) await assert.rejects(start, { message: /connections_per_address/, mayRetry: false });
});

test("a running watch that meets a limit warns once, and goes on", async (t) => {
  const warnings = [];
  const log = (line) => line.includes("cannot go on") && warnings.push(line);
  const { db, nth } = await scripted(t, ({ name }) => name === "watch", { log });
  const changes = db.watch({ key: "a", fromRevision: 1 });
  (await nth("watch", 1)).ok({ revision: 1 });
  for (const count of [1, 2, 3]) {
    (await nth("watch", count)).refuse("overloaded", { message: "too many (limits.watches)" });
  }
  await nth("watch", 4);
  assert.deepEqual(warnings.map((line) => line.includes("limits.watches")), [true]);
  await changes.return();
});

test("a holder whose wait is refused after a reconnect keeps its lock", async (t) => {
  const lines = [];
  const isRepeated = ({ name }) => name === "wait" && all("wait").length > 1;
  const { db, all, nth } = await scripted(t, isRepeated, { log: (line) => lines.push(line) });
  const leading = await db.election("a").campaign("me");
  all("wait")[0].socket.close();
  (await nth("wait", 2)).refuse("too_large");
  await eventually(() => lines.some((line) => line.includes("may show late")));
  assert.equal(leading.isLost, false);
});
