// What a session says about its problems, in its log and to a call that reaches its deadline.

import { OtherCluster } from "./home.js";
import { Refusal } from "./refusal.js";
import { withoutCredentials } from "./route.js";

export const SLOW = "the cluster is slow to answer";

export class Trouble {
  latest = "no node has answered yet";
  /** @type {string | undefined} Why a node was unusable. Followers' replies overwrite `latest`. */
  turnedAway;

  /**
   * Records why a node is not used.
   * @param {string} address
   * @param {unknown} error nothing if the node has given its own reason
   */
  note(address, error) {
    const message = error instanceof Error ? error.message : error;
    if (error) this.latest = withoutCredentials(`${address}: ${message}`);
    if (error instanceof Refusal || error instanceof OtherCluster) this.turnedAway = this.latest;
  }

  /**
   * The address, and the reason for leaving it.
   * @param {string} address
   * @param {string | undefined} refusal
   */
  at(address, refusal) {
    const node = withoutCredentials(address);
    return `${node}: ${refusal ?? this.latest.replace(`${node}: `, "")}`;
  }

  /**
   * All current reasons, each once.
   * @param {string | undefined} further
   */
  summary(further) {
    return [...new Set([further, this.turnedAway, this.latest])].filter(Boolean).join("; ");
  }
}
