// Runs an operator's action, and reports the node's answer.

import { sentence } from "./key-parts.js";
import { notify } from "./notice.js";

/** @typedef {[text: string, style?: "good" | "bad" | "soft"]} Outcome */

/**
 * Whether a response, or its error, proves that nothing was done. A 503 does not: a browser sends
 * a request again if its connection closes, and the first may have cost the node its leader.
 * @param {any} answer
 */
export const isRefusal = ({ status }) => status < 500 || status === 501;

/** The node's reason, unless it claims that nothing was done. @param {any} error */
export const reasonOf = (error) =>
  error.status === 503 ? "The node cannot serve now." : sentence(error);

/**
 * @param {string} what the action with its object, such as "remove n3"
 * @param {() => Promise<Outcome>} run
 */
export async function operate(what, run) {
  notify(`Asking to ${what}…`, "pending");
  try {
    notify(...(await run()));
  } catch (error) {
    const verdict = isRefusal(error)
      ? `Could not ${what}.`
      : `The outcome is unknown: the request to ${what} may have been carried out.`;
    notify(`${verdict} ${reasonOf(error)}`, "bad");
  }
}
