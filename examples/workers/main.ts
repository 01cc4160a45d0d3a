// A pool of workers on a queue. Start it on any number of machines: one of them is elected to
// schedule the jobs, and each job takes effect once, whichever machines or nodes fail.

import { randomUUID } from "node:crypto";
import { hostname } from "node:os";
import { setTimeout as sleep } from "node:timers/promises";

import { Client, Lost, NotExecuted, Txn, Unknown } from "quorate-client";
import type { Lock, Taken } from "quorate-client";

import { inSpan, startTelemetry } from "./telemetry.js";

const WORKERS = Number(process.env.WORKERS ?? 4);
const INTERVAL_MS = Number(process.env.INTERVAL_MS ?? 1000);
/** How long the others wait for a process that died. */
const ttl = Number(process.env.TTL_MS ?? 10_000);
/** The scheduler pauses when this many jobs wait for each registered worker. */
const BACKLOG_PER_WORKER = 4;

const me = `${hostname()}-${randomUUID().slice(0, 8)}`;
const stopping = new AbortController();
const { signal } = stopping;

const stopTelemetry = startTelemetry();
// Unlike `connect`, this does not wait for the cluster. It reads the QUORATE_ variables.
const db = new Client();
const jobs = db.queue("jobs", { ttl, retryDelay: 1000, maxAttempts: 5, dead: "jobs-failed" });

/** Stands for the real work. It may run twice, so effects outside the store must allow that. */
async function render(report: number, item: Taken): Promise<string> {
  await sleep(50, undefined, { signal: item.signal });
  if (report % 25 === 0) throw new Error("this report can never be made");
  if (report % 10 === 0 && item.attempts === 1) throw new Error("the printer is busy");
  return `made by ${me} at attempt ${item.attempts}`;
}

/** Does one job. If this throws, the job is given back with the error, for a later attempt. */
async function handle(item: Taken): Promise<Txn> {
  const report = Number(item.text);
  const result = await render(report, item);
  console.log(`report ${report} is made`);
  // The job leaves the queue in the same transaction, so this happens once.
  return new Txn().put(`reports/${report}`, result).increment("reports-made");
}

async function runWorker(number: number): Promise<void> {
  // The key comes back by itself after an outage, and is deleted at the end of this function.
  await using _registration = await db.register(`workers/${me}/${number}`, "", { ttl, signal });
  await jobs.work(handle, { signal });
}

/** Queues the next report, unless the workers are busy. */
async function scheduleOnce(leading: Lock, workers: number): Promise<void> {
  if ((await jobs.count({ signal })).items >= BACKLOG_PER_WORKER * workers) return;
  const last = await db.get("reports-scheduled", { signal });
  const report = Number(last?.text ?? 0) + 1;
  // With these conditions, neither a deposed scheduler nor a late request queues a report twice.
  // If one fails, the next round reads again.
  const advance = new Txn()
    .ifHeld(leading)
    .ifUnchanged("reports-scheduled", last?.modRevision ?? 0)
    .put("reports-scheduled", String(report))
    .otherwise();
  await jobs.put(String(report), advance, { signal });
}

/** Waits for its turn, then schedules until it loses the leadership or the process stops. */
async function lead(): Promise<void> {
  await using leading = await db.election("scheduler", { ttl }).campaign(me, { signal });
  await using workers = await db.view({ prefix: "workers/", signal });
  console.log(`${me} is the scheduler`);
  while (!leading.isLost) {
    await inSpan("schedule", () => scheduleOnce(leading, workers.size));
    await sleep(INTERVAL_MS, undefined, { signal });
  }
}

/** Runs a step again and again. Only errors that no outage explains end the process. */
async function repeat(step: () => Promise<void>): Promise<void> {
  while (!signal.aborted) {
    try {
      await step();
    } catch (error) {
      if (signal.aborted) return;
      if (!isFromOutage(error)) throw error;
      console.error(`trying again: ${error}`);
      await sleep(100);
    }
  }
}

function isFromOutage(error: unknown): boolean {
  if (error instanceof NotExecuted) return error.mayRetry;
  // Each step reads what has happened before it writes, so an unknown outcome needs no `resolve`.
  return error instanceof Unknown || error instanceof Lost;
}

/** Stops the other tasks too, if this one fails. */
async function supervise(task: Promise<void>): Promise<void> {
  try {
    await task;
  } catch (error) {
    if (signal.aborted) return;
    console.error(error);
    process.exitCode = 1;
    stopping.abort();
  }
}

async function main(): Promise<void> {
  for (const name of ["SIGINT", "SIGTERM"]) process.once(name, () => stopping.abort());
  console.log(`${me} starts ${WORKERS} workers`);
  const workers = Array.from({ length: WORKERS }, (_, index) => runWorker(index + 1));
  // Jobs that have begun are finished first, because closing would pass them to other workers.
  await Promise.all([repeat(lead), ...workers].map(supervise));
  await db.close();
  await stopTelemetry();
  console.log(`${me} has stopped`);
}

void main();
