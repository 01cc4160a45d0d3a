// How the line of a lock or an election is stored.
//
// Each contender has a place in the line: the key `lock/NAME/LEASE` or `election/NAME/LEASE`, which
// belongs to that lease. The oldest place holds the lock. Revoking the lease leaves the line, even
// while the write of the place is still on its way.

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
 * @param {string} prefix
 * @param {number} lease
 * @returns {Uint8Array}
 */
export function placeKey(prefix, lease) {
  return asBytes(`${prefix}${lease.toString(16).padStart(LEASE_DIGITS, "0")}`);
}

/**
 * Reads a line, or joins a read in flight. If a thousand contenders each read a thousand places,
 * the renewals of their leases would wait too long.
 * @param {Client} client
 * @param {string} prefix
 * @param {number} [deadline]
 * @returns {Promise<Line>}
 */
export function readLine(client, prefix, deadline) {
  const reads = readsInFlight.getOrInsertComputed(client, () => new Map());
  const read = () => readPlaces(client, prefix, deadline).finally(() => reads.delete(prefix));
  return reads.getOrInsertComputed(prefix, read);
}

/**
 * @param {Client} client
 * @param {string} prefix
 * @param {number} [deadline]
 */
async function readPlaces(client, prefix, deadline) {
  const reader = new RangeReader(client, { prefix: asBytes(prefix) }, { deadline });
  // The pages need not share a revision, because new places only join the end of the line.
  const { entries, firstRevision } = await reader.pages({ atOneRevision: false });
  return { places: placesIn(prefix, entries), revision: firstRevision };
}

/**
 * The places among the entries, oldest first. Other entries belong to lines with longer names.
 * @param {string} prefix
 * @param {Entry[]} entries
 */
export function placesIn(prefix, entries) {
  const keyLength = asBytes(prefix).length + LEASE_DIGITS;
  return entries
    .filter((entry) => entry.key.length === keyLength)
    .filter((entry) => entry.lease !== 0 || leaseInKey(entry) !== undefined)
    .sort((a, b) => a.createRevision - b.createRevision);
}

/**
 * Stored data needs this: a place without a lease would block the line for ever.
 * Attaches it to the lease that its key names, or deletes it if that lease is gone.
 * @param {Client} client
 * @param {Entry} place
 */
export async function repairPlace(client, place) {
  const lease = leaseInKey(place);
  if (lease && Number.isSafeInteger(lease)) {
    const unchanged = new Txn().ifUnchanged(place.key, place.modRevision);
    try {
      await client.transaction(unchanged.put(place.key, place.value, { lease }).otherwise());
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
