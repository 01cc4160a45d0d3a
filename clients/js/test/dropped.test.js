// A client that is dropped without `close` frees its connection once it serves nothing.

import assert from "node:assert/strict";
import { test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { setFlagsFromString } from "node:v8";
import { runInNewContext } from "node:vm";

import { connect } from "../src/index.js";
import { eventually, scripted } from "./support.js";

setFlagsFromString("--expose-gc");
const collectGarbage = runInNewContext("gc");

test("a dropped client closes and warns, but only after its work", async (t) => {
  const { address, all, nth } = await scripted(t, ({ name }) => name === "increment");
  const warnings = [];
  const log = (line) => line.includes("dropped") && warnings.push(line);
  const use = (work) => connect(address, { deadline: 60_000, log }).then(work);
  const haveClosed = (count) => eventually(async () => {
    collectGarbage();
    await sleep(100);
    return all("hello").filter(({ args, socket }) => {
      return args.session === null && socket.readyState === socket.CLOSED;
    }).length === count;
  });
  const held = {
    lease: await use((db) => db.lease({ ttl: 600_000 })),
    queue: await use((db) => db.queue("jobs")),
    changes: await use((db) => db.watch({ key: "a", fromRevision: 1 })),
    sum: use((db) => db.increment("n")),
  };
  const increment = await nth("increment", 1);
  await use((db) => db.put("a", "1"));
  await haveClosed(1);
  assert.equal(warnings.length, 1);

  increment.ok({ number: 1 });
  assert.equal(await held.sum, 1);
  await held.lease.put("a", "1");
  await held.lease.release();
  await held.changes.return();
  for (const name of Object.keys(held)) delete held[name];
  await haveClosed(5);
  assert.equal(all("bye").length, 5);
});
