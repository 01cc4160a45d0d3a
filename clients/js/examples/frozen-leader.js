// Writes with a short deadline, and prints for how long writes fail. Freeze the leader meanwhile.
//
//     node examples/frozen-leader.js [ENDPOINTS] [SECONDS]

import { setTimeout as sleep } from "node:timers/promises";

import { QuorateError, connect } from "quorate-client";

const endpoints = process.argv[2] ?? "127.0.0.1:7101,127.0.0.1:7102,127.0.0.1:7103";
const seconds = Number(process.argv[3] ?? 20);
const db = await connect(endpoints);
console.log(`writing for ${seconds} s`);
let failingSince = 0;
const outage = () => `${((performance.now() - failingSince) / 1000).toFixed(1)} s`;
for (const end = performance.now() + 1000 * seconds; performance.now() < end; await sleep(100)) {
  const sentAt = performance.now();
  try {
    await db.put("frozen-leader/js", new Date().toISOString(), { deadline: 200 });
    if (failingSince) console.log(`writes failed for ${outage()}`);
    failingSince = 0;
  } catch (error) {
    if (!(error instanceof QuorateError)) throw error;
    if (!failingSince) console.log(`writes begin to fail: ${error.message}`);
    failingSince ||= sentAt;
  }
}
if (failingSince) console.log(`writes still fail after ${outage()}`);
await db.close();
