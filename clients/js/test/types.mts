// A user's program. It is compiled against the package's types, and never run.

import { Txn, connect } from "quorate-client";
import type { Change, Committed, Entry, LockOptions, Queued, Settings, State } from "quorate-client";

const states: State[] = [];
const settings: Settings = { onState: (state) => states.push(state) };
const tryOnce: LockOptions = { wait: 0 };

await using db = await connect("127.0.0.1:7101", settings);
await using lease = await db.lease();

export const revision: number = await lease.put("a", "1");
export const entries: Entry[] = (await db.readAll({ prefix: "a" })).entries;
export const changes: AsyncIterable<Change> = db.follow({ prefix: "a" });
export const done: Committed = await db.lock("a", (lock) => lock.transaction(new Txn()), tryOnce);

await using view = await db.view({ prefix: "a" });
await using leading = await db.election("a").campaign("me");
await using item = await db.queue("a").take();
export const texts: (string | undefined)[] = [view.get(leading.key)?.text, item.text];

export const plain: number = await db.queue("a").put("job", { deadline: 1000 });
export const queued: Queued = await db.queue("a").put("job", new Txn().ifHeld(leading));

// @ts-expect-error: with `wait`, there may be no item.
(await db.queue("a").take({ wait: 0 })).text;
// @ts-expect-error: `put` has no such option.
await db.put("a", "1", { expire: 1000 });

const { results } = await db.transaction(new Txn().get("a").increment("n"));
export const read: [string | undefined, number] = [results[0].entry?.text, results[1].number];
export const raw: [Uint8Array, number] = [results[0].entry.value, results[0].entry.mod_revision];
// @ts-expect-error: an entry has no such field.
results[0].entry.txet;

export const paid: Committed = await db.spend("a", 5, new Txn().ifValue("b", 5, "<"));
await db.deleteRange({ start: "a", toEnd: true });
await db.spend("a", 5n, { deadline: 1000 });
await using registration = await db.register("a", "1", { ttl: 5000 });
await db.queue("a", { retryDelay: 5000, maxAttempts: 3 }).put("job", { delay: 1000 });
await item.release({ delay: 1000 * item.attempts });
await item.release({ error: new Error("no such address") });
await item.acknowledge(new Txn().enqueue("b", item.value, { delay: 1000 }));
await db.transaction(new Txn().acknowledge(item).put("c", "", { ttl: 5000 }));
export const left: number | null = await db.ttl("c");
export const waiting: number = (await db.queue("a").counts()).delayed;
await db.queue("a").work(async (job) => new Txn().put("result", job.lastError ?? job.text));
