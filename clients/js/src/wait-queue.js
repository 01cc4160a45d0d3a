// How the wait queue of a lock or an election is stored.
//
// Each contender has a place in the wait queue: the key `lock/NAME/LEASE` or `election/NAME/LEASE`,
// which belongs to that lease. The oldest place holds the lock. Revoking the lease removes the
// place, even while its write is still on its way.

import { asBytes } from "./wire.js";

/** @import { Entry } from "./wire.js" */

/** The key of a place ends with its lease, in this many hexadecimal digits. */
const LEASE_DIGITS = 16;

/**
 * @param {string} prefix
 * @param {number} lease
 * @returns {Uint8Array}
 */
export function placeKey(prefix, lease) {
  return asBytes(`${prefix}${lease.toString(16).padStart(LEASE_DIGITS, "0")}`);
}

/**
 * The places among the entries, oldest first. Other entries belong to locks with longer names.
 * @param {string} prefix
 * @param {Entry[]} entries
 */
export function placesIn(prefix, entries) {
  const keyLength = asBytes(prefix).length + LEASE_DIGITS;
  return entries
    .filter((entry) => entry.key.length === keyLength && entry.lease !== 0)
    .sort((a, b) => a.createRevision - b.createRevision);
}
