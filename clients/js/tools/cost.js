// Prints the CPU time per call of this client and of ioredis, measured in turns.
// Concurrent calls share one message and one timer, so each costs less than a single call.
//
//     npm install --no-save ioredis && node tools/cost.js REDIS_PORT [CALLS_AT_ONCE]

import Redis from "ioredis";

import { connect } from "../src/index.js";
import { startCluster } from "../src/testing.js";

const ROUNDS = 5;
const VALUE = "x".repeat(100);

async function microseconds(call, atOnce) {
  const total = atOnce === 1 ? 500 : 32_000;
  let left = total;
  const before = process.cpuUsage();
  await Promise.all(Array.from({ length: atOnce }, async () => {
    while (left-- > 0) await call(`cost/${left % 1000}`);
  }));
  const { user, system } = process.cpuUsage(before);
  return (user + system) / total;
}

if (!process.argv[2]) throw new Error("usage: node tools/cost.js REDIS_PORT [CALLS_AT_ONCE]");
const redis = new Redis(Number(process.argv[2]), "127.0.0.1");
const cluster = await startCluster({ nodes: 3 });
const db = await connect(cluster.endpoints);
const calls = Object.entries({
  "quorate put": (key) => db.put(key, VALUE),
  "ioredis set": (key) => redis.set(key, VALUE),
  "quorate get": (key) => db.get(key),
  "ioredis get": (key) => redis.get(key),
});
const atOnce = Number(process.argv[3] ?? 256);
const times = new Map(calls.map(([name]) => [name, []]));
for (let round = 0; round < ROUNDS; round += 1) {
  for (const [name, call] of calls) times.get(name).push(await microseconds(call, atOnce));
}
for (const [name, all] of times) {
  const median = all.sort((a, b) => a - b)[ROUNDS >> 1];
  console.log(`${atOnce} at once, ${name}: ${median.toFixed(1)} µs`);
}
redis.disconnect();
await db.close();
await cluster.stop();
