// Logs one warning when a lease is lost, in the words of what the program holds with it.

/** @import { Lease } from "./lease.js" */

/** @type {WeakMap<object, (message: string) => void>} How each client logs a warning. */
export const warnerOf = new WeakMap();
/** @type {WeakMap<Lease, string>} What would be lost with each lease, until that is reported. */
const subjects = new WeakMap();
/** @type {WeakMap<Lease, number>} How many unanswered requests may have ended each lease. */
const endings = new WeakMap();

/**
 * Makes a later loss of the lease a warning.
 * @param {Lease} lease
 * @param {string} subject such as `lock "report"`
 */
export function warnOfLoss(lease, subject) {
  subjects.set(lease, subject);
}

/**
 * Notes that the program is about to end its hold by itself.
 * @param {Lease} lease
 * @returns {() => void} reports that the hold had already been lost
 */
export function expectEnd(lease) {
  const subject = subjects.get(lease);
  subjects.delete(lease);
  const reason = "it could not be renewed in time, or was ended by somebody else";
  return () => subject && warnerOf.get(lease.client)?.(`${subject} is lost: ${reason}`);
}

/** @param {Lease} lease */
export function reportLoss(lease) {
  if (!endings.get(lease)) expectEnd(lease)();
}

/**
 * Holds back the warning while a request that may end the lease is under way. The refusal of a
 * renewal can overtake that request's answer.
 * @param {Lease} lease
 * @returns {() => void} to be called after the answer
 */
export function postponeWarning(lease) {
  endings.set(lease, (endings.get(lease) ?? 0) + 1);
  return () => {
    endings.set(lease, (endings.get(lease) ?? 1) - 1);
    if (lease.isLost) reportLoss(lease);
  };
}
