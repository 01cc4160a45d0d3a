// Runs the steps of clients/scenarios.json in Chromium, which it controls by the DevTools protocol.
//
// Usage: node browser.js BUNDLE PROFILES ENDPOINTS. The bundle defines `steps.startDriver`.

import { spawn } from "node:child_process";
import { mkdtempSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { createInterface } from "node:readline";

const [bundle, profiles, endpoints] = process.argv.slice(2);
const flags = [
  "--headless", "--disable-gpu", "--disable-quic", "--no-first-run", "--disable-sync",
  "--disable-background-networking", "--disable-component-update", "--disable-extensions",
  "--no-startup-window",
  "--disable-background-timer-throttling", "--remote-debugging-pipe",
  "--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.*",
  `--user-data-dir=${mkdtempSync(join(profiles, "profile-"))}`,
  ...(process.getuid?.() === 0 ? ["--no-sandbox"] : []),
];
// Chromium ends when its pipe is closed, however this process ends.
const stdio = ["ignore", "ignore", "ignore", "pipe", "pipe"];
const chromium = spawn("chromium", flags, { stdio });
chromium.on("exit", () => process.exit(1));
const [, , , commands, replies] = chromium.stdio;

const waiting = new Map();
let lastId = 0;
let unread = "";
replies.setEncoding("utf8").on("data", (text) => {
  const messages = (unread + text).split("\0");
  unread = messages.pop();
  for (const message of messages.map((it) => JSON.parse(it))) waiting.get(message.id)?.(message);
});

async function send(method, params, sessionId) {
  lastId += 1;
  const id = lastId;
  commands.write(`${JSON.stringify({ id, method, params, sessionId })}\0`);
  const { result, error } = await new Promise((resolve) => waiting.set(id, resolve));
  waiting.delete(id);
  const problem = error ?? result.exceptionDetails ?? result.errorText;
  if (problem) throw new Error(`${method}: ${JSON.stringify(problem)}`);
  return result;
}

const { targetId } = await send("Target.createTarget", { url: "about:blank" });
const { sessionId } = await send("Target.attachToTarget", { targetId, flatten: true });
const evaluate = async (expression) => {
  const { result } = await send("Runtime.evaluate", { expression, awaitPromise: true }, sessionId);
  return result.value;
};

// A page with a member's origin needs no entry in `http.allowed_origins`.
await send("Page.setBypassCSP", { enabled: true }, sessionId);
await send("Page.navigate", { url: `http://${endpoints.split(",")[0]}/healthz` }, sessionId);
const start = `globalThis.run = steps.startDriver(${JSON.stringify(endpoints)})`;
await evaluate(`${readFileSync(bundle)}; ${start}`);

createInterface({ input: process.stdin })
  .on("line", async (line) => console.log(await evaluate(`run(${JSON.stringify(line)})`)))
  .on("close", () => process.exit());
