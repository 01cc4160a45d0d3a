// How the line of a lock is stored.
//
// Each contender has a place in the lock's line: the key `lock/NAME/LEASE`, which belongs to that
// lease. The oldest place holds the lock. Revoking the lease leaves the line, even while the write
// of the place is still on its way.

import { hasCode } from "./errors.js";
import { RangeReader } from "./list.js";
import { Txn } from "./txn.js";
import { asBytes } from "./wire.js";

/**
 * @import { Client } from "./client.js"
 * @import { Entry } from "./wire.js"
 */
/** @typedef {{places: Entry[], revision: number}} Line The places, oldest first. */

/** The key of a place ends with its lease, in this many hexadecimal digits. */
const LEASE_DIGITS = 16;

/** @type {WeakMap<Client, Map<string, Promise<Line>>>} */
const readsInFlight = new WeakMap();

/**
 * @param {string} name
 * @param {number} lease
 */
export function placeKey(name, lease) {
  return asBytes(`lock/${name}/${lease.toString(16).padStart(LEASE_DIGITS, "0")}`);
}

/**
 * Reads a line, or joins a read in flight. If a thousand contenders each read a thousand places,
 * the renewals of their leases would wait too long.
 * @param {Client} client
 * @param {string} name
 * @param {number} [deadline]
 * @returns {Promise<Line>}
 */
export function readLine(client, name, deadline) {
  const reads = readsInFlight.get(client) ?? new Map();
  readsInFlight.set(client, reads);
  if (!reads.has(name)) {
    reads.set(name, readPlaces(client, name, deadline).finally(() => reads.delete(name)));
  }
  return reads.get(name);
}

/**
 * @param {Client} client
 * @param {string} name
 * @param {number} [deadline]
 */
async function readPlaces(client, name, deadline) {
  const prefix = asBytes(`lock/${name}/`);
  const reader = new RangeReader(client, { prefix }, { deadline });
  // The pages may differ in revision: no place can appear ahead of an existing one.
  const { entries, firstRevision } = await reader.pages({ atOneRevision: false });
  const places = entries
    .filter((entry) => entry.key.length === prefix.length + LEASE_DIGITS)
    .filter((entry) => entry.lease !== 0 || leaseInKey(entry) !== undefined)
    .sort((a, b) => a.createRevision - b.createRevision);
  return { places, revision: firstRevision };
}

/**
 * Older versions could store a place without a lease, which would block the line for ever.
 * Attaches it to the lease that its key names, or deletes it if that lease is gone.
 * @param {Client} client
 * @param {Entry} place
 */
export async function repairPlace(client, place) {
  const lease = leaseInKey(place);
  if (lease && Number.isSafeInteger(lease)) {
    const unchanged = new Txn().ifUnchanged(place.key, place.modRevision);
    try {
      await client.transaction(unchanged.put(place.key, place.value, { lease }));
      return;
    } catch (error) {
      if (!hasCode(error, "not_found")) throw error;
    }
  }
  await client.deleteIf(place.key, place);
}

/** @param {Entry} place */
function leaseInKey(place) {
  const digits = place.name.slice(-LEASE_DIGITS);
  return /^[0-9a-f]+$/.test(digits) ? parseInt(digits, 16) : undefined;
}
