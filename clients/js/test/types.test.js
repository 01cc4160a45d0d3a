// The types as a TypeScript program sees them.

import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";
import { readFileSync, readdirSync } from "node:fs";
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
  tsc(...`${flags} --allowJs --checkJs --types node examples/frozen-leader.js`.split(" "));
  // Before version 5.7, TypeScript refuses a type argument here.
  const folder = new URL("../types/", import.meta.url);
  for (const name of readdirSync(new URL("../src/", import.meta.url))) {
    const types = readFileSync(new URL(name.replace(/js$/, "d.ts"), folder), "utf8");
    assert.doesNotMatch(types, /Uint8Array</, name);
  }
});
