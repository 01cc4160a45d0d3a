// The types as a TypeScript program sees them.

import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";
import { test } from "node:test";

function tsc(...args) {
  const options = { cwd: new URL("..", import.meta.url), encoding: "utf8" };
  const { status, stdout } = spawnSync("node_modules/.bin/tsc", args, options);
  assert.equal(status, 0, stdout);
}

test("`await using` and the exported types compile without further libraries", () => {
  tsc();
  const flags = "--ignoreConfig --noEmit --strict --module nodenext --target es2022";
  tsc(...flags.split(" "), "test/types.mts");
});
