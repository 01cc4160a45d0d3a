// The jobs in JavaScript, with Quorate's client, etcd3 or BullMQ. drivers.py sends one order a line: a job to prepare,
// then "measure", then "close". Each answer is a number, which for "measure" is the units of work, or an error's text.

import { equal, ok } from "node:assert/strict";
import { once } from "node:events";
import { readFileSync } from "node:fs";
import { createInterface } from "node:readline";
import { setTimeout as sleep } from "node:timers/promises";

import { Queue, Worker } from "bullmq";
import { Etcd3 } from "etcd3";
import { connect, Txn } from "quorate-client";

/** @typedef {() => Promise<number>} Measured The measured part of a job, which returns its units of work. */

const PREFIX = "/k/";
const ITEMS = 1000;

/**
 * The store and the data of the current job.
 * @type {{ isQuorate: boolean, address: string, ca: string | null, token: string | null, name: string, key: string,
 *   value: string, oldRevision: number, shortMs: number, longMs: number }}
 */
let setting;
/** Ends what the current job has opened. */
let opened = new AsyncDisposableStack();

/** @type {<T>(count: number, work: (n: number) => T) => Promise<Awaited<T>[]>} */
const times = (count, work) => Promise.all(Array.from({ length: count }, (_, n) => work(n)));

/** @type {<T extends { close(): unknown }>(it: T) => T} */
const keep = (it) => opened.adopt(it, async () => void (await it.close()));

/** Opens a client of Quorate or of etcd. @returns {Promise<any>} */
async function dial() {
  const { isQuorate, address, ca, token } = setting;
  if (isQuorate) return connect(address, { deadline: 60_000, ...(ca && { ca }), ...(token && { token }) });
  return new Etcd3({
    hosts: `${ca ? "https" : "http"}://${address}`,
    grpcOptions: {
      "grpc.max_receive_message_length": -1,
      "grpc.use_local_subchannel_pool": 1,
      "grpc.ssl_target_name_override": "localhost",
    },
    ...(ca && { credentials: { rootCertificate: readFileSync(ca) } }),
    ...(token && { auth: { username: "app", password: "secret" } }),
  });
}

/** @type {(db: any, key: string, value: string | Buffer) => Promise<unknown>} */
const put = (db, key, value) => (setting.isQuorate ? db.put(key, value) : db.put(key).value(value).exec());

/** @type {(db: any, key: string) => Promise<Uint8Array | null>} */
const get = async (db, key) => (setting.isQuorate ? ((await db.get(key))?.value ?? null) : db.get(key).buffer());

/** Opens a client for the whole job. etcd3 connects with its first call. */
async function client() {
  const db = keep(await dial());
  await get(db, "key");
  return db;
}

/**
 * Repeats a call that does that many units, in each of several tasks.
 * @param {(task: number) => Promise<unknown>} call
 * @returns {Measured}
 */
function repeat(call, { units = 1, tasks = 1, ms = setting.shortMs } = {}) {
  return async () => {
    const end = performance.now() + ms;
    let done = 0;
    await times(tasks, async (task) => {
      for (; performance.now() < end; done += units) await call(task);
    });
    return done;
  };
}

/** Runs the measured part once before, so that Node.js has compiled it. @param {Measured} measured */
async function warm(measured) {
  await measured();
  return measured;
}

/**
 * Starts a watch that calls a function for each event.
 * @type {(db: any, prefix: string, onEvent: () => void, fromRevision?: number) => Promise<void>}
 */
async function watch(db, prefix, onEvent, fromRevision) {
  if (setting.isQuorate) {
    const events = db.watch({ prefix, ...(fromRevision && { fromRevision }) });
    await events.started;
    // It ends with an error when the client closes. An earlier one leaves the job without its events.
    (async () => {
      for await (const _ of events) onEvent();
    })().catch(() => {});
    return;
  }
  const builder = db.watch().prefix(prefix);
  const watcher = (fromRevision ? builder.startRevision(String(fromRevision)) : builder).watcher();
  opened.defer(() => watcher.cancel());
  await once(watcher.on("put", onEvent), "connected");
}

/** Counts down, and resolves a promise at zero. */
class Countdown {
  #left = 0;
  #resolve = () => {};

  /** @param {number} count @returns {Promise<void>} */
  from(count) {
    this.#left = count;
    return new Promise((resolve) => (this.#resolve = resolve));
  }

  tick = () => {
    if (--this.#left === 0) this.#resolve();
  };
}

/** Opens a queue of Quorate or of BullMQ. `work` calls a function with each item's number. */
async function openQueue() {
  const { isQuorate, address, name, value } = setting;
  if (isQuorate) {
    const queue = (await client()).queue(name);
    const stop = new AbortController();
    return {
      add: (delay = 0) => queue.put(value, { delay }),
      /** @type {(workers: number, handle: (number: unknown) => void) => void} */
      work(workers, handle) {
        const running = times(workers, () => queue.work((item) => handle(item.number), { signal: stop.signal }));
        const ended = running.catch(() => {});
        opened.defer(() => (stop.abort(), ended));
      },
    };
  }
  const [host, port] = address.split(":");
  const connection = { host, port: Number(port) };
  const queue = keep(new Queue(name, { connection }));
  return {
    add: async (delay = 0) => (await queue.add("job", value, { delay, removeOnComplete: true })).id,
    /** @type {(workers: number, handle: (number: unknown) => void) => void} */
    work(concurrency, handle) {
      keep(new Worker(name, async (job) => handle(job.id), { connection, concurrency }));
    },
  };
}

/**
 * Times the first `ITEMS` items of a queue, behind some delayed items or before more ready ones.
 * @param {number} workers
 * @returns {Promise<Measured>}
 */
async function drain(workers, { ready = 0, delayed = 0 } = {}) {
  const queue = await openQueue();
  for (const [count, delay] of [[delayed, 3_600_000], [ITEMS + ready, 0]]) {
    for (let at = 0; at < count; at += 500) await times(Math.min(500, count - at), () => queue.add(delay));
  }
  return async () => {
    const countdown = new Countdown();
    const done = countdown.from(ITEMS);
    const seen = [];
    queue.work(workers, (number) => void (seen.push(number), countdown.tick()));
    await done;
    equal(new Set(seen).size, seen.length);
    return seen.length;
  };
}

/**
 * Each job takes the row's size and its own arguments, prepares its work, and returns the measured part.
 * @type {Record<string, (size: number, ...rest: any[]) => Promise<Measured>>}
 */
const jobs = {
  async list(size, method) {
    const db = await client();
    const range = { prefix: PREFIX };
    const count = async () => {
      if (!setting.isQuorate) return (await db.getAll().prefix(PREFIX).exec()).kvs.length;
      if (method === "readAll") return (await db.readAll(range)).entries.length;
      let seen = 0;
      if (method === "scan") {
        for await (const _ of db.scan(range)) seen++;
        return seen;
      }
      const view = await db.view(range);
      seen = view.size;
      await view.close();
      return seen;
    };
    return warm(repeat(async () => equal(await count(), size), { units: size }));
  },

  /** Puts a key, and waits until a local copy has it. On etcd, the copy is a map that a watch updates. */
  async view(size, isListed) {
    const db = await client();
    const { key, value } = setting;
    const units = isListed ? size : 1;
    if (setting.isQuorate) {
      const view = keep(await db.view({ prefix: PREFIX }));
      const change = async () => {
        const before = view.revision;
        await put(db, key, value);
        while (view.revision === before) await view.changed();
        if (isListed) equal(view.entries().length, size);
      };
      return warm(repeat(change, { units }));
    }
    const { kvs } = await db.getAll().prefix(PREFIX).exec();
    const copy = new Map(kvs.map((entry) => [entry.key.toString(), entry]));
    const watcher = await db.watch().prefix(PREFIX).create();
    opened.defer(() => watcher.cancel());
    const change = async () => {
      const [[entry]] = await Promise.all([once(watcher, "put"), put(db, key, value)]);
      copy.set(key, entry);
      if (isListed) equal([...copy.values()].length, size);
    };
    return warm(repeat(change, { units }));
  },

  async catchUp(size) {
    const db = await client();
    return async () => {
      const countdown = new Countdown();
      await Promise.all([countdown.from(size), watch(db, PREFIX, countdown.tick, setting.oldRevision + 1)]);
      return size;
    };
  },

  /** The watches share one prefix, or have separate ones, or get no events. */
  async watchers(size, kind) {
    const db = await client();
    const countdown = new Countdown();
    const prefix = (/** @type {number} */ n) => `${setting.name}/${kind === "shared" ? 0 : n % size}/`;
    await times(size, (n) => watch(db, prefix(n), countdown.tick));
    if (kind === "idle") {
      // A new watch's first report of progress comes early.
      await sleep(300);
      return () => sleep(2000, 2 * size);
    }
    const units = kind === "shared" ? size : 1;
    let turn = 0;
    const call = () => Promise.all([countdown.from(units), put(db, `${prefix(turn++)}key`, setting.value)]);
    return warm(repeat(call, { units }));
  },

  /** Accesses a value of `size` kilobytes in one task, or a small one in `size` tasks. */
  async access(size, operation, isLarge) {
    const db = await client();
    const value = Buffer.alloc(isLarge ? size * 1000 : setting.value.length, setting.value);
    await put(db, "key", value);
    const check = async () => ok(value.equals(await get(db, "key")));
    const call = operation === "put" ? () => put(db, "key", value) : check;
    return warm(repeat(call, isLarge ? { units: size } : { tasks: size }));
  },

  async txn(size) {
    const db = await client();
    const { name, value } = setting;
    const keys = Array.from({ length: size }, (_, n) => `${name}/${n}`);
    const ours = () => db.transaction(keys.reduce((txn, key) => txn.ifAbsent(`!${key}`).put(key, value), new Txn()));
    const theirs = () =>
      keys
        .slice(1)
        .reduce((txn, key) => txn.and(`!${key}`, "Version", "==", 0), db.if("!", "Version", "==", 0))
        .then(...keys.map((key) => db.put(key).value(value)))
        .commit();
    const send = setting.isQuorate ? ours : theirs;
    return warm(repeat(async () => ok((await send()).succeeded), { units: size, tasks: 16 }));
  },

  async connect(size) {
    return async () => {
      for (let n = 0; n < size; n++) {
        const db = await dial();
        equal(await get(db, "absent"), null);
        await db.close();
      }
      return size;
    };
  },

  async waiters(size, kind) {
    const clients = await times(size, client);
    const { name, longMs } = setting;
    let holders = 0;
    const hold = async () => {
      equal(++holders, 1);
      await null;
      holders--;
    };
    const call = (/** @type {number} */ n) =>
      kind === "lock" ? clients[n].lock(name, hold) : clients[n].election(name).run("", hold);
    return repeat(call, { tasks: size, ms: longMs });
  },

  async enqueue(size) {
    const queue = await openQueue();
    return warm(repeat(async () => ok(Number(await queue.add()) > 0), { tasks: size }));
  },

  workers: (size) => drain(size),

  backlog: (size, state) => drain(50, { [state]: size }),

  /** One item at a time reaches one of the waiting workers. */
  async idleWorkers(size) {
    const queue = await openQueue();
    const countdown = new Countdown();
    queue.work(size, countdown.tick);
    return warm(repeat(() => Promise.all([countdown.from(1), queue.add()])));
  },
};

/** @type {Measured} */
let measured;

/** @param {"measure" | "close" | { setting: typeof setting, job: string, args: [number, ...unknown[]] }} order */
async function obey(order) {
  if (order === "measure") return measured();
  if (order === "close") {
    await opened.disposeAsync();
    return 0;
  }
  setting = order.setting;
  opened = new AsyncDisposableStack();
  measured = await jobs[order.job](...order.args);
  // The garbage of the preparation is not part of the job.
  globalThis.gc?.();
  return 0;
}

for await (const line of createInterface({ input: process.stdin })) {
  console.log(JSON.stringify(await obey(JSON.parse(line)).catch((error) => String(error.stack))));
}
