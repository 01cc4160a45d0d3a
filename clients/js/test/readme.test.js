// Each example of the README runs as written.

import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { after, before, test } from "node:test";
import { fileURLToPath } from "node:url";

import { startCluster } from "../src/testing.js";

const readme = readFileSync(new URL("../README.md", import.meta.url), "utf8");
const examples = [...readme.matchAll(/```js\n(.*?)```/gs)].map(([, example]) => example);
// Inside the package, so that the examples can import it by name.
const folder = mkdtempSync(fileURLToPath(new URL("readme-", import.meta.url)));
let cluster;

before(async () => {
  cluster = await startCluster();
});

after(async () => {
  await cluster.stop();
  rmSync(folder, { recursive: true });
});

test("there are examples", () => assert.ok(examples.length >= 6));

for (const [index, example] of examples.entries()) {
  test(`example ${index + 1} runs`, () => {
    const file = `${folder}/${index}.js`;
    writeFileSync(file, example);
    const env = { ...process.env, QUORATE_ENDPOINTS: cluster.endpoints };
    const options = { env, encoding: "utf8", timeout: 60_000 };
    const { status, stdout, stderr } = spawnSync(process.execPath, [file], options);
    assert.equal(status, 0, stdout + stderr);
  });
}
