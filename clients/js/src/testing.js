// Real nodes for tests in Node.js. They can be killed and restarted, and end with the process.
//
//     const cluster = await startCluster({ nodes: 3 });
//     const db = await connect(cluster.endpoints);
//     await cluster.kill(1);
//     …
//     await cluster.stop();
//
// The server is the program that QUORATE_BINARY names, or else `quorate` on the PATH.

import { execFile, spawn } from "node:child_process";
import { randomBytes, randomInt } from "node:crypto";
import { createSocket } from "node:dgram";
import { once } from "node:events";
import { mkdtemp, open, readFile, rm, writeFile } from "node:fs/promises";
import { createServer } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { promisify } from "node:util";

import { checkOptions } from "./errors.js";
import { checkCount, refuseExtraArguments } from "./strict.js";

const START_LIMIT_MS = 30_000;
const SMALL_LOG = "[storage]\npreallocate_bytes = 1_048_576\n";

/** Ports below the ephemeral range, so that no outgoing connection takes one. */
const BLOCKS = { start: 24_016, count: 249, size: 32 };

const program = () => process.env.QUORATE_BINARY || "quorate";

/** @param {import("node:events").EventEmitter} socket */
const listens = (socket) => once(socket, "listening").then(() => true, () => false);

/**
 * Finds free addresses that no other cluster gets until they are released. A block of TCP ports
 * is reserved by binding UDP to its first port, which also holds while a node is down.
 * @param {number} count
 */
async function reserveAddresses(count) {
  const addresses = [];
  /** @type {import("node:dgram").Socket[]} */
  const markers = [];
  const release = () => markers.splice(0).forEach((marker) => marker.close());
  const offset = randomInt(BLOCKS.count);
  for (let block = 0; block < BLOCKS.count; block++) {
    const first = BLOCKS.start + ((offset + block) % BLOCKS.count) * BLOCKS.size;
    const marker = createSocket("udp4").unref();
    markers.push(marker);
    if (!(await listens(marker.bind(first, "127.0.0.1")))) continue;
    for (let port = first; port < first + BLOCKS.size; port++) {
      const probe = createServer().listen(port, "127.0.0.1");
      if (await listens(probe)) addresses.push(`127.0.0.1:${port}`);
      await once(probe.close(), "close");
      if (addresses.length >= count) return { addresses, release };
    }
  }
  release();
  throw new Error(`too few ports are free from ${BLOCKS.start} up`);
}

/** Some nodes on this machine, in a temporary folder. */
export class Cluster {
  /** @type {Map<number, import("node:child_process").ChildProcess>} */
  #processes = new Map();
  #release;
  /** The token that may do everything, if tokens are required. @type {string | undefined} */
  adminToken;

  /**
   * @param {string} folder
   * @param {string[]} clients
   * @param {() => void} [release] frees the addresses
   */
  constructor(folder, clients, release) {
    this.#release = release;
    this.folder = folder;
    this.clients = clients;
  }

  /** The addresses to pass to `connect`. */
  get endpoints() {
    return this.clients.join(",");
  }

  /**
   * Starts a stopped node and waits until it listens. It may need other nodes before it serves.
   * @param {number} id counted from 1
   * @param {"healthz" | "readyz"} [until]
   */
  async start(id, until = "healthz") {
    const log = await open(join(this.folder, `n${id}.log`), "a");
    const args = ["--config", "config.toml", "node", "--with-parent", "--id", String(id)];
    const started = spawn(program(), args, { cwd: this.folder, stdio: ["ignore", log.fd, log.fd] });
    const failed = once(started, "error").then(([error]) => error);
    await log.close();
    this.#processes.set(id, started);
    for (const end = Date.now() + START_LIMIT_MS; ;) {
      const answer = await fetch(`http://${this.clients[id - 1]}/${until}`).catch(() => null);
      if (answer?.ok) return;
      const error = await Promise.race([failed, sleep(20)]);
      if (error) {
        error.message += ": put the server `quorate` on the PATH, or name it in QUORATE_BINARY";
        throw error;
      }
      if (started.exitCode !== null || Date.now() > end) {
        throw new Error(`node ${id} is not ready: ${await this.log(id)}`);
      }
    }
  }

  /**
   * Returns a new token, as in `createToken("app", "--role", "writer", "--queue", "mail")`.
   * @param {string} name
   * @param {string[]} flags those of `quorate token create`
   */
  async createToken(name, ...flags) {
    if (!this.adminToken) throw new TypeError("this needs `startCluster({ tokens: true })`");
    const args = ["--config", "config.toml", "--token-file", "admin.token", "token", "create"];
    // These variables may describe another cluster.
    const others = Object.entries(process.env).filter(([key]) => !key.startsWith("QUORATE_"));
    const options = { cwd: this.folder, env: Object.fromEntries(others) };
    const { stdout } = await promisify(execFile)(program(), [...args, name, ...flags], options);
    return stdout.trim();
  }

  /**
   * Reads a node's log.
   * @param {number} id
   */
  log(id) {
    return readFile(join(this.folder, `n${id}.log`), "utf8");
  }

  /**
   * Kills a node, like a crash.
   * @param {number} id
   */
  async kill(id) {
    const running = this.#processes.get(id);
    this.#processes.delete(id);
    if (!running) throw new RangeError(`node ${id} does not run`);
    if (running.exitCode !== null || running.signalCode !== null) return;
    running.kill("SIGKILL");
    await once(running, "exit");
  }

  /** Kills all nodes and removes their files. */
  async stop() {
    for (const id of [...this.#processes.keys()]) await this.kill(id);
    this.#release?.();
    await rm(this.folder, { recursive: true, force: true });
  }
}

refuseExtraArguments(Cluster, { start: 2, createToken: Infinity });

/**
 * Starts nodes with a new, empty store, and waits until they serve.
 * @param {{nodes?: number, more?: string, tokens?: boolean}} [options] `more` is added to their
 *   config.toml. With `tokens`, every client needs `adminToken`, or a token from `createToken`
 */
export async function startCluster(options = {}) {
  checkCount("startCluster", arguments, 1);
  checkOptions(options, ["nodes", "more", "tokens"]);
  const { nodes = 1, more = SMALL_LOG, tokens = false } = options;
  const { addresses, release } = await reserveAddresses(2 * nodes);
  const clients = addresses.slice(0, nodes);
  const peers = addresses.slice(nodes);
  const sections = clients.flatMap((client, index) => [
    "[[node]]",
    `id = ${index + 1}`,
    `client = "${client}"`,
    `peer = "${peers[index]}"`,
    `data_dir = "n${index + 1}"`,
  ]);
  const firstToken = tokens ? ['first_token_file = "admin.token"'] : [];
  const config = ["[cluster]", 'name = "test"', ...firstToken, ...sections, more].join("\n");
  const cluster = new Cluster(await mkdtemp(join(tmpdir(), "quorate-test-")), clients, release);
  try {
    await writeFile(join(cluster.folder, "config.toml"), config);
    if (tokens) {
      cluster.adminToken = `qt_${randomBytes(32).toString("hex")}`;
      await writeFile(join(cluster.folder, "admin.token"), cluster.adminToken, { mode: 0o600 });
    }
    await Promise.all(clients.map((_, index) => cluster.start(index + 1, "readyz")));
    return cluster;
  } catch (error) {
    await cluster.stop();
    throw error;
  }
}
