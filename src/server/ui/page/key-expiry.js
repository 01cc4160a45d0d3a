// Counts down until a key's lease ends. Any token that reads the key may ask about its lease.

/** How often the lease is read again, because its holder may have renewed it. */
const PAUSE_MS = 3000;
/** The answer lists the lease's keys, so a slow one is followed by a longer pause. */
const PAUSE_FACTOR = 20;
/** @type {[string, number][]} */
const UNITS = [
  ["d", 86_400],
  ["h", 3600],
  ["min", 60],
  ["s", 1],
];

export class Expiry {
  /** Undefined while no node says, as without a leader. @type {number | undefined} */
  #endsAt;
  #dueAt = 0;

  /** @param {import("./key-store.js").KeyStore} store @param {number} lease */
  constructor(store, lease) {
    this.store = store;
    this.lease = lease;
  }

  get sentence() {
    if (this.#endsAt === undefined) return `Deleted when lease ${this.lease} expires.`;
    const seconds = Math.ceil((this.#endsAt - Date.now()) / 1000);
    const when = seconds > 0 ? `in ${duration(seconds)}` : "any moment now";
    return `Expires ${when}, unless lease ${this.lease} is renewed.`;
  }

  async update() {
    const began = performance.now();
    if (began < this.#dueAt) return;
    this.#dueAt = Infinity;
    const left = await this.store.leaseLeftMs(this.lease).catch(() => undefined);
    this.#endsAt = left === undefined ? undefined : Date.now() + left;
    const now = performance.now();
    const usual = Math.min(PAUSE_MS, left ?? PAUSE_MS);
    this.#dueAt = now + Math.max(usual, left === undefined ? 0 : PAUSE_FACTOR * (now - began));
  }
}

/** The two largest units. @param {number} seconds */
function duration(seconds) {
  const first = UNITS.findIndex(([, size]) => seconds >= size);
  const [[unit, size], next] = UNITS.slice(first);
  const rest = next ? ` ${Math.floor((seconds % size) / next[1])} ${next[0]}` : "";
  return `${Math.floor(seconds / size)} ${unit}${rest}`;
}
