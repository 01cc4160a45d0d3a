// Knows under which locks the calling code runs, so that it writes nothing once one is lost.

import { Lost } from "./errors.js";

/**
 * @import { Lease } from "./lease.js"
 * @import { Arguments } from "./wire.js"
 */

/** Operations that only read, or give up what this client holds. */
const HARMLESS = [
  "get", "range", "lease_revoke", "lease_end_when_empty", "queue_give_back", "bye",
];

/** One run of a function under a lock, with all the work that it has started. */
export class Block {
  /** @type {Lease | undefined} Set while the function runs. */
  #lease;
  #wasLost = false;

  /** @param {Lease} lease */
  constructor(lease) {
    this.#lease = lease;
  }

  get isLost() {
    return this.#lease?.isLost ?? this.#wasLost;
  }

  /** Whether it can no longer refuse a write. */
  get isOver() {
    return !this.#lease && !this.#wasLost;
  }

  /** Work that outlives the function may write, unless the lock was lost. */
  end() {
    this.#wasLost = this.isLost;
    this.#lease = undefined;
  }
}

/** The blocks of one client. It has none until it first holds a lock. */
export class Blocks {
  /** @type {{getStore(): Block[] | undefined, run<T>(blocks: Block[], work: () => T): T}} */
  #storage;

  constructor() {
    const hooks = /** @type {any} */ (globalThis).process?.getBuiltinModule?.("node:async_hooks");
    // A browser cannot tell which function a call comes from.
    const none = { getStore() {}, run: (/** @type {any} */ _, /** @type {any} */ work) => work() };
    this.#storage = hooks ? new hooks.AsyncLocalStorage() : none;
  }

  /**
   * @template T
   * @param {Block} block
   * @param {() => T} work
   */
  inside(block, work) {
    const outer = this.#storage.getStore()?.filter(({ isOver }) => !isOver) ?? [];
    return this.#storage.run([...outer, block], work);
  }

  /** Throws `Lost` if the calling code has lost a lock. */
  check() {
    const lost = refusalOf(this.#storage.getStore() ?? []);
    if (lost) throw lost;
  }

  /**
   * Checks a write of the calling code. Returns the check to repeat whenever it is sent.
   * @param {string} name
   * @param {Arguments} args
   */
  guard(name, args) {
    const blocks = this.#storage.getStore();
    if (!blocks || !needsLock(name, args)) return undefined;
    this.check();
    return () => refusalOf(blocks);
  }
}

/** @param {Block[]} blocks */
function refusalOf(blocks) {
  if (!blocks.some(({ isLost }) => isLost)) return undefined;
  return new Lost("the lock was lost, so the code under it may not write any more");
}

/**
 * @param {string} name
 * @param {Arguments} args
 * @returns {boolean}
 */
function needsLock(name, args) {
  if (name !== "transaction") return !HARMLESS.includes(name);
  const steps = [...(args.success ?? []), ...(args.failure ?? [])];
  return steps.flatMap(Object.entries).some(([inner, given]) => needsLock(inner, given));
}
