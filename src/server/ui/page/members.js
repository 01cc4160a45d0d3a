// The Members view: the members, and what an operator can do with each.

import { lag, leaderOf, together } from "./cluster.js";
import { element } from "./draw.js";
import { isRefusal, operate, reasonOf } from "./operate.js";
import { ask } from "./question.js";
import { table } from "./tables.js";
import { mayOperate } from "./token.js";

/**
 * @typedef {import("./main.js").Scene} Scene
 * @typedef {import("./main.js").MemberRow} MemberRow
 * @typedef {import("./operate.js").Outcome} Outcome
 * @typedef {object} Offer
 * @property {string} label
 * @property {string} effect
 * @property {string} command the same in a terminal
 * @property {string | false} [obstacle] why it cannot work now
 * @property {() => Promise<unknown>} [click]
 */

const HEADS = ["node", "vote", "state", "log", "client address", "peer address", "version"];
/** How long a node may take to save a large state. */
const CHECKPOINT_MS = 60_000;

/** @param {number} voters */
const majority = (voters) => Math.floor(voters / 2) + 1;
/** @param {number} voters */
const quorum = (voters) => `a quorum is ${majority(voters)} of ${voters}`;

export class Members {
  /**
   * @param {Scene} scene
   * @param {import("./nodes.js").Nodes} nodes
   * @param {import("./remote.js").Remote} playground
   */
  constructor(scene, nodes, playground) {
    this.scene = scene;
    this.nodes = nodes;
    this.playground = playground;
  }

  get #voters() {
    return this.scene.members.filter(({ role }) => role === "voter").map(({ id }) => id);
  }

  draw() {
    const { members } = this.scene;
    const states = Object.fromEntries(together(this.scene));
    const last = Math.max(0, ...Object.values(states).map((node) => node.last ?? 0));
    const rows = members.map((member) => row(member, states[member.id], last));
    const ids = members.map(({ id }) => id);
    return element(
      "section",
      { class: "members" },
      element("h2", {}, "Members", element("small", {}, `${quorum(this.#voters.length)} voters`)),
      table(HEADS, rows, ids),
      ...members.map((it) => fold(`What can be done with n${it.id}`, this.#offers(it))),
      fold("Add a node", [
        {
          label: "In a terminal",
          effect: "Start it with an empty data directory. It gets a vote once it has caught up.",
          command: "quorate member add ID --peer HOST:PORT --client HOST:PORT",
        },
      ]),
      fold("Make a checkpoint", [
        {
          label: "Make a checkpoint",
          effect: "Each node saves its state now, in turn. Nodes also do so as their logs grow.",
          command: "quorate snapshot",
          click: () => operate("make a checkpoint", () => this.#checkpoints()),
        },
      ]),
    );
  }

  /** Whether the leader, and so a change of members, can count on a node. @param {number} id */
  #isUp(id) {
    const node = Object.fromEntries(together(this.scene))[id];
    if (!node || node.vouched) return Boolean(node);
    const isLinked = this.scene.nodes[leaderOf(this.scene) ?? 0]?.peers?.[id]?.[2] !== false;
    return !node.away && !node.silent && isLinked;
  }

  /**
   * Every member has the same offers in the same places, whether they can work now or not.
   * @param {MemberRow} member
   * @returns {Offer[]}
   */
  #offers({ id, role, client, peer }) {
    const voters = this.#voters.length;
    const leader = leaderOf(this.scene);
    const unled = leader === undefined && "The cluster has no leader.";
    const unready = unled || (!this.#isUp(id) && `n${id} does not answer.`);
    const votes = role === "voter";
    return [
      {
        label: "Hand leadership over",
        effect: `n${id} becomes the leader. Writes wait a few milliseconds; none fails.`,
        command: `quorate leader transfer --to ${id}`,
        obstacle: (leader === id && `n${id} leads.`) || (!votes && "It needs a vote.") || unready,
        click: () => this.#send({ lead: id }, `make n${id} the leader`, `n${id} is the leader.`),
      },
      {
        label: "Give it a vote",
        effect: `Now ${quorum(voters)}; then ${quorum(voters + 1)}.`,
        command: `quorate member promote ${id}`,
        obstacle: (votes && `n${id} has a vote.`) || unready,
        click: () => this.#send({ promote: id }, `give n${id} a vote`, `n${id} has got a vote.`),
      },
      {
        label: "Remove it",
        effect: this.#removalEffect(id),
        command: `quorate member remove ${id}`,
        obstacle: unled || this.#removalObstacle(id),
        click: () => this.#remove(id),
      },
      {
        label: "Its disk is lost",
        effect: "It is removed, and comes back as a new member, with an empty data directory.",
        command: `quorate member replace ${id} --peer ${peer} --client ${client}`,
        obstacle: votes && voters === 1 && "It is the only voter: restore a backup.",
      },
    ];
  }

  /** @param {number} id */
  #removalEffect(id) {
    const voters = this.#voters;
    const after = voters.filter((other) => other !== id).length;
    return `Now ${quorum(voters.length)}; then ${quorum(after)}. It cannot rejoin with its data.`;
  }

  /** @param {number} id */
  #removalObstacle(id) {
    const others = this.#voters.filter((other) => other !== id);
    if (others.length === 0) return "It is the only voter.";
    const up = others.filter((other) => this.#isUp(other)).length;
    return up < majority(others.length) && "Too few of the other voters answer.";
  }

  /** @param {object} action @param {string} what @param {string} done */
  #send(action, what, done) {
    return operate(what, async () => {
      await this.nodes.json("/ui/operate", { method: "POST", body: JSON.stringify(action) });
      return [done];
    });
  }

  /** @param {number} id */
  async #remove(id) {
    const question = `Remove n${id} from the cluster for good?`;
    if (!(await ask(question, `Remove n${id}`, this.#removalEffect(id)))) return;
    const what = `remove n${id}`;
    if (!this.scene.faults) return this.#send({ remove: id }, what, `n${id} is removed.`);
    // The playground must also end the node's process, which would otherwise raise alarms.
    await operate(what, async () => {
      const { said, ok } = await this.playground.send(what);
      return [`${said}.`, ok ? "good" : "bad"];
    });
  }

  /** Asks one node after the other, as `quorate snapshot` does. @returns {Promise<Outcome>} */
  async #checkpoints() {
    const { members, here } = this.scene;
    const { host } = this.nodes;
    const failures = [];
    const saved = [];
    for (const { id, client } of members) {
      const failure = await this.#checkpoint(id, id === here ? host : client);
      if (failure) failures.push(failure);
      else saved.push(`n${id}`);
    }
    const done = saved.length > 0 ? [`Made a checkpoint on ${saved.join(", ")}.`] : [];
    return [[...done, ...failures].join("\n"), failures.length > 0 ? "bad" : "good"];
  }

  /** Returns what went wrong, if anything did. @param {number} id @param {string} host */
  async #checkpoint(id, host) {
    const { away, vouched } = this.scene.nodes[id] ?? {};
    if (away && !vouched) return `n${id} does not answer, and was not asked.`;
    const signal = AbortSignal.timeout(CHECKPOINT_MS);
    try {
      await this.nodes.json("/ui/operate", { method: "POST", body: '"checkpoint"', signal }, host);
      return undefined;
    } catch (error) {
      const verdict = isRefusal(error) ? `n${id} made none.` : `The outcome on n${id} is unknown.`;
      return `${verdict} ${reasonOf(error)}`;
    }
  }
}

/**
 * @param {MemberRow} member
 * @param {import("./main.js").Member | undefined} state
 * @param {number} last the index at which the longest log ends
 */
function row({ id, role, client, peer }, state, last) {
  const node = state ?? { away: "not seen yet" };
  return [
    `n${id}`,
    role,
    node.away
      ? element("span", { class: "bad", title: node.away }, lag(node, last))
      : element("span", {}, node.role ?? ""),
    node.away ? "–" : lag(node, last),
    element("a", { href: `${location.protocol}//${client}/ui/` }, client),
    peer,
    node.version ?? "",
  ];
}

/** @param {string} title @param {Offer[]} offers */
function fold(title, offers) {
  const list = element("ul", {}, ...offers.map((offer) => drawOffer(offer, title)));
  return element("details", { "data-id": title }, element("summary", {}, title), list);
}

/** Without the right to press, the command stays. @param {Offer} offer @param {string} of */
function drawOffer({ label, effect, command, obstacle, click }, of) {
  const control =
    click && !obstacle && mayOperate()
      ? element("button", { "data-id": `${of}: ${label}`, click }, label)
      : element("b", { class: obstacle ? "soft" : "" }, label);
  return element(
    "li",
    {},
    element("p", {}, obstacle || effect),
    element("div", { class: "tools" }, control, obstacle ? "" : element("code", {}, command)),
  );
}
