// The steps of clients/scenarios.json. They use nothing of Node.js, so that a browser can run them.

import { Client, Compacted, Lost, NotExecuted, Txn, Unknown, connect } from "quorate-client";

import { collect, together } from "./helpers.js";

/** The lines of the log that are not warnings. */
const ROUTINE = /^(connected to|reconnecting|a watch is reconnecting)/;

let endpoints;
let countTimers;
let db;
let unknown;
let changes;
let lock;
let lease;
let held;
let release;
let leading;
let leaders;
let item;
let view;
let registration;
let queueOptions = {};
const logged = [];
const warnings = [];

const log = (line) => (ROUTINE.test(line) ? logged : warnings).push(line);
const queue = (name) => db.queue(name, queueOptions);
const sleep = (delayMs) => new Promise((resolve) => setTimeout(resolve, delayMs));
const aborted = (signal) => new Promise((resolve) => {
  if (signal.aborted) resolve();
  signal.addEventListener("abort", resolve);
});
const pairs = (entries) => entries.map((entry) => `${entry.name}=${entry.text}`);

/** Turns the refusal of a payment into a word. */
const unpaid = (error) => {
  if (error.code === "insufficient_balance") return "short";
  if (error.code === "condition_failed") return "condition failed";
  throw error;
};

const takeLock = (name, options) => new Promise((taken, refused) => {
  const holding = db.lock(name, async (one) => {
    held = holding;
    lock = one;
    taken(null);
    await new Promise((resolve) => {
      release = resolve;
      aborted(one.signal).then(resolve);
    });
  }, options);
  holding.catch(refused);
});

const resolveUnknown = async (error) => {
  for (;;) {
    try {
      return await db.resolve(error);
    } catch (refused) {
      if (!(refused instanceof NotExecuted && refused.mayRetry)) throw refused;
    }
  }
};

const steps = {
  open: async (deadline = 10_000, tokenFile = undefined, relay = undefined) => {
    db = await connect(endpoints, { deadline, log, tokenFile, relay });
  },
  "open from environment": async (deadline = 10_000) => {
    db = await connect(undefined, { deadline, log });
  },
  "open lazily": () => {
    db = new Client(endpoints, { log });
  },
  warnings: () => warnings.splice(0),
  reconnects: () => logged.splice(0).filter((line) => line.includes("reconnecting")),
  close: () => db.close(),
  put: async (key, value) => {
    await db.put(key, value);
  },
  get: async (key, consistency) => (await db.get(key, { consistency }))?.text ?? null,
  append: (key, value) => db.append(key, value),
  increment: async (key, by = 1) => String(await db.increment(key, BigInt(by))),
  delete: (key) => db.delete(key),
  "delete prefix": (prefix) => db.deleteRange({ prefix }),
  "put if": (key, value, expect) => db.putIf(key, value, expect),
  "put if unchanged": async (key, value, meanwhile) => {
    const entry = await db.get(key);
    if (meanwhile !== null) await db.put(key, meanwhile);
    return db.putIf(key, value, entry);
  },
  "delete if": (key, expect) => db.deleteIf(key, expect),
  "put for": (key, value, ttl) => db.put(key, value, { ttl }).then(() => null),
  "put for together": async (key, counter, ttl) => {
    await db.transaction(new Txn().put(key, "1", { ttl }).increment(counter, 1, { ttl }));
  },
  ttl: async (key) => {
    const left = await db.ttl(key);
    return left === Infinity ? "for ever" : left && Math.ceil(left / 60_000);
  },
  touch: (key, ttl) => db.touch(key, { ttl }),
  scan: async (prefix) => pairs(await collect(db.scan({ prefix }))),
  "scan first": async (prefix, limit) => pairs(await collect(db.scan({ prefix, limit }))),
  "count first": async (prefix, limit) => (await collect(db.scan({ prefix, limit }))).length,
  "scan keys": async (prefix) => {
    const entries = await collect(db.scan({ prefix, keysOnly: true }));
    return entries.map((entry) => entry.name + entry.text);
  },
  fill: async (prefix, count) => {
    await together(count, (index) => db.put(prefix + String(index).padStart(5, "0"), `${index}`));
  },
  count: async (prefix) => (await collect(db.scan({ prefix }))).length,
  transfer: async (source, target, balance, amount) => {
    const txn = new Txn()
      .ifValue(source, balance)
      .increment(source, -amount)
      .increment(target, amount)
      .otherwise();
    return (await db.transaction(txn)).succeeded;
  },
  "increment within": async (key, deadline, cancels, kind, account) => {
    const options = cancels ? { signal: AbortSignal.timeout(deadline) } : { deadline };
    if (kind === "spend") {
      const paying = db.spend(account, 1, new Txn().increment(key), options);
      return paying.then(() => "1", (error) => unpaid(error) && "0");
    }
    const expiry = kind === "expiring" ? { ttl: 3_600_000 } : {};
    return String(await db.increment(key, 1, { ...options, ...expiry }));
  },
  "increment for": async (key, ttl) => String(await db.increment(key, 1, { ttl })),
  spend: async (key, amount, to, receipt) => {
    const txn = new Txn().increment(to, amount);
    if (receipt) txn.ifAbsent(receipt).put(receipt, "");
    return db.spend(key, amount, txn).then(() => "paid", unpaid);
  },
  burst: (key, count) => together(count, () => db.increment(key).then(Number)),
  order: async (key, count) => {
    await together(count, (index) => db.append(key, `${index},`));
  },
  resolve: async () => {
    const describeResult = (result) => (result === null ? "not executed" : "executed");
    return resolveUnknown(unknown).then(describeResult, (error) => unpaid(error) && "not paid");
  },
  watch: async (prefix, fromRevision) => {
    changes = db.watch({ prefix, fromRevision: fromRevision ?? 0 });
    await changes.started.catch(() => {}); // `next` reports the failure
  },
  follow: async (prefix) => {
    changes = db.follow({ prefix });
    await changes.started.catch(() => {});
  },
  next: async () => {
    const { value } = await changes.next();
    return [value.kind, value.entry.name, value.entry.text];
  },
  unwatch: async () => {
    await changes.return();
  },
  "take lock": (name, ttl = 10_000, wait = undefined) => {
    return takeLock(name, { ttl, signal: wait ? AbortSignal.timeout(wait) : undefined });
  },
  "try lock": (name) => takeLock(name, { wait: 0 }).then(() => true, (error) => {
    if (error.name !== "TimeoutError") throw error;
    return false;
  }),
  "release lock": async () => {
    release();
    await held;
  },
  "lose lock": () => held,
  "send holder away": async () => {
    await db.call("lease_revoke", { lease: lock.lease.number });
  },
  "put under lock": async (key, value) => {
    return (await lock.transaction(new Txn().put(key, value))).succeeded;
  },
  "take lease": async (ttl, key, value) => {
    lease = await db.lease({ ttl });
    const wasLost = lease.isLost;
    await lease.put(key, value);
    return wasLost ? "born lost" : null;
  },
  "put on lease": (key, value) => lease.put(key, value).then(() => null),
  "end lease": async () => {
    await db.call("lease_revoke", { lease: lease.number });
    await aborted(lease.signal);
  },
  "release lease": () => lease.release(),
  "is lost": (kind) => ({ lock, lease })[kind].isLost,
  claim: (key, value) => lease.claim(key, value),
  campaign: async (name, value) => {
    leading = await db.election(name).campaign(value);
  },
  resign: () => leading.release(),
  leader: async (name) => (await db.election(name).leader())?.text,
  observe: (name) => {
    leaders = db.election(name).leaders();
  },
  "next leader": async () => (await leaders.next()).value?.text,
  unobserve: async () => {
    await leaders.return();
  },
  "queue options": ({ retry_delay: retryDelay, max_attempts: maxAttempts, dead }) => {
    queueOptions = { retryDelay, maxAttempts, dead };
  },
  enqueue: (name, value, delay) => queue(name).put(value, { delay }),
  take: async (name) => {
    item = await queue(name).take();
    return item.text;
  },
  "try take": async (name) => {
    const taken = await queue(name).take({ wait: 0 });
    item = taken ?? item;
    return taken?.text;
  },
  "queue count": async (name) => Object.values(await queue(name).count()),
  acknowledge: async (key) => {
    await item.acknowledge(key ? new Txn().increment(key) : undefined);
  },
  "acknowledge if absent": async (key) => {
    await item.acknowledge(new Txn().ifAbsent(key).put(key, ""));
  },
  "pass on": (name, value) => item.acknowledge(new Txn().enqueue(name, value)).then(() => null),
  "give back failed": (error) => item.release({ error }),
  "give back untried": () => item.releaseUntried(),
  "last error": () => item.lastError,
  cancel: (name, number) => queue(name).cancel(number),
  "queue counts": async (name) => Object.values(await queue(name).counts()),
  "queue items": async (name) => {
    return (await collect(queue(name).items())).map((it) => `${it.number} ${it.state} ${it.text}`);
  },
  attempts: () => item.attempts,
  "give back": (delay) => item.release({ delay }),
  fail: () => item[Symbol.asyncDispose ?? Symbol.for("Symbol.asyncDispose")](),
  register: async (key, value, ttl) => {
    registration = await db.register(key, value, { ttl });
  },
  unregister: () => registration.close(),
  "end lease of": async (key) => {
    await db.call("lease_revoke", { lease: (await db.get(key)).lease });
  },
  view: async (prefix) => {
    view = await db.view({ prefix });
  },
  "view entries": () => pairs(view.entries()),
  "view until": async (key, value) => {
    while ((view.get(key)?.text ?? null) !== value) await view.changed();
  },
  "close view": () => view.close(),
  compact: async () => {
    await db.call("compact", { revision: await db.put("compact", "") });
  },
  state: () => db.state,
  tasks: async () => {
    await sleep(50);
    return countTimers();
  },
  "open and close": async (count) => {
    for (let left = count; left > 0; left -= 1) {
      const one = await connect(endpoints);
      await one.get("a", { consistency: "stale" });
      await one.close();
    }
  },
  "close while": async (key) => {
    const call = db.increment(key).catch((error) => {
      if (!(error instanceof Unknown || error instanceof NotExecuted)) throw error;
    });
    await db.close();
    await call;
    await db.close();
  },
};

function describe(error) {
  if (error instanceof Compacted) return "compacted";
  if (error instanceof NotExecuted) return `not executed: ${error.code}`;
  if (error instanceof Unknown) return "unknown";
  if (error instanceof Lost) return "lost";
  return error.name === "TimeoutError" ? "timeout" : String(error.stack);
}

/** Returns a function that takes a step as a line of JSON, and gives its result as one. */
export function startDriver(givenEndpoints, timerCounter = countOwnTimers()) {
  endpoints = givenEndpoints;
  countTimers = timerCounter;
  return async (line) => {
    const { tag, do: [name, ...args] } = JSON.parse(line);
    try {
      return JSON.stringify({ tag, ok: (await steps[name](...args)) ?? null });
    } catch (error) {
      if (error instanceof Unknown) unknown = error;
      return JSON.stringify({ tag, fails: describe(error) });
    }
  };
}

/** For platforms that do not list their timers. */
function countOwnTimers() {
  const { setTimeout: set, clearTimeout: clear } = globalThis;
  const timers = new Set();
  globalThis.setTimeout = (callback, delayMs, ...args) => {
    const timer = set(() => timers.delete(timer) && callback(...args), delayMs);
    timers.add(timer);
    return timer;
  };
  globalThis.clearTimeout = (timer) => {
    timers.delete(timer);
    clear(timer);
  };
  return () => [...timers].filter((timer) => timer.hasRef?.() ?? true).length;
}
