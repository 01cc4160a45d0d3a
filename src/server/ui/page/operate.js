// Runs an operator's action, and reports the node's answer.

import { sentence } from "./key-parts.js";
import { notify } from "./notice.js";

/** @typedef {[text: string, style?: "good" | "bad" | "soft"]} Outcome */

/** Whether a response, or its error, says that nothing was done. @param {any} answer */
export const isRefusal = ({ status }) => status < 500 || status === 501 || status === 503;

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
    notify(`${verdict} ${sentence(error)}`, "bad");
  }
}
