// The programs in examples/ run.

import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { test } from "node:test";
import { promisify } from "node:util";

import { scripted } from "./support.js";

test("frozen-leader.js reports an outage", async (t) => {
  let puts = 0;
  const { address } = await scripted(t, ({ name }) => name === "put" && ++puts === 1);
  const args = ["examples/frozen-leader.js", address, "1"];
  const cwd = new URL("..", import.meta.url);
  const { stdout } = await promisify(execFile)(process.execPath, args, { cwd });
  // On a busy machine, every write may miss its deadline.
  assert.match(stdout, /writes begin to fail: .*\nwrites (failed for|still fail after) [\d.]+ s/);
});
