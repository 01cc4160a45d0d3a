// Runs the steps of clients/scenarios.json: one line of JSON in, one line with the result out.

import process from "node:process";
import { createInterface } from "node:readline";

import { startDriver } from "./steps.js";

const listsTimers = !process.versions.bun && !process.versions.deno;
const countTimers = () => process.getActiveResourcesInfo().filter((it) => it === "Timeout").length;
const run = startDriver(process.argv[2], listsTimers ? countTimers : undefined);

createInterface({ input: process.stdin }).on("line", async (line) => {
  process.stdout.write(`${await run(line)}\n`);
});
