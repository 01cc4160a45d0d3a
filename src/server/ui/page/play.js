// The panel that injects faults. Only nodes of `quorate playground` show it.

import { Actions } from "./actions.js";
import { counted, element, morph } from "./draw.js";
import { NOTHING_RUNS, countRepairable, isStopped } from "./faults.js";
import { overrideHeader } from "./header.js";
import { NoAnswer } from "./nodes.js";
import { drawProof } from "./proof.js";
import { Remote } from "./remote.js";
import { mayOperate } from "./token.js";

/** @typedef {import("./main.js").Scene} Scene */
/** @typedef {import("./nodes.js").Nodes} Nodes */
/** @typedef {import("./remote.js").Playground} Playground */
/** @typedef {import("./health.js").Line} Line */

const RATES = [0, 100, 1000, 5000];
const HINT = "Select a node or a link to break it.";
const QUIT = /^\s*(quit|exit)\s*(#|$)/i;
/** How often to redraw while no node sends updates, in milliseconds. */
const INTERVAL = 250;
/** @type {Record<string, Line>} */
const LINES = {
  ended: ["ended", "warn", "The playground has ended. Run quorate playground for a new one."],
  stopped: ["stopped", "bad", "No node is running. The data is still on disk: press Start all."],
  paused: ["paused", "bad", "Every running node is paused, and will continue by itself."],
  unreachable: ["not connected", "bad", "No node answers: type start in the terminal."],
};

const isDisconnected = () => document.body.classList.contains("old");
const isReplaying = () => document.body.classList.contains("replaying");

export class Play {
  /**
   * @param {HTMLElement} panel
   * @param {Scene} scene
   * @param {Nodes} nodes
   * @param {() => void} redraw
   */
  constructor(panel, scene, nodes, redraw) {
    this.panel = panel;
    this.scene = scene;
    this.remote = new Remote(nodes);
    this.hasQuit = false;
    /** What this panel has put into the header. @type {Line | undefined} */
    this.line = undefined;
    this.proof = element("ul");
    this.reply = element("div", { id: "reply", role: "status", class: "soft" }, HINT);
    this.heal = this.button("Heal", "heal");
    this.start = this.button("Start all", "start");
    this.load = element("select", {
      "aria-label": "Writes a second",
      change: (event) => this.send(`load ${event.target.value}`),
    });
    const tools = [this.heal, this.start, this.button("Add a node", "add"), this.load];
    this.actions = new Actions(scene, (command) => this.send(command));
    panel.append(
      this.actions.row,
      element("div", { class: "tools" }, ...tools, this.commandForm()),
      this.reply,
    );
    setInterval(() => {
      if (scene.faults && isDisconnected()) redraw();
    }, INTERVAL);
  }

  /** @param {string} label @param {string} command */
  button(label, command) {
    return element("button", { title: command, click: () => this.send(command) }, label);
  }

  commandForm() {
    const input = /** @type {HTMLInputElement} */ (
      element("input", {
        placeholder: "or a command, such as help",
        "aria-label": "A command, such as help",
        autocomplete: "off",
        autocapitalize: "off",
        spellcheck: "false",
      })
    );
    const submit = (/** @type {Event} */ event) => {
      event.preventDefault();
      if (QUIT.test(input.value)) this.askToQuit();
      else if (input.value.trim()) this.send(input.value);
      input.value = "";
    };
    return element("form", { submit }, input);
  }

  askToQuit() {
    const question = "End the playground and delete its data?";
    this.say("asks", question, this.dismissButton("Keep playing"), this.button("End it", "quit"));
  }

  /** @param {string} label */
  dismissButton(label) {
    const click = () => {
      this.say("soft", HINT);
      this.panel.querySelector("input")?.focus();
    };
    return element("button", { click }, label);
  }

  update() {
    const { remote, scene } = this;
    const direct = remote.socket || isDisconnected() ? remote.state : undefined;
    const state = direct ?? scene.playground;
    this.showLine(state && this.lineFor(state));
    const hasEnded = this.line === LINES.ended;
    scene.faults = hasEnded ? NOTHING_RUNS : state?.faults;
    this.panel.toggleAttribute("hidden", !state || hasEnded || !mayOperate());
    this.actions.update();
    if (!state) return this.proof.remove();
    if (!isDisconnected()) remote.connect();
    if (!this.proof.isConnected) document.getElementById("foot")?.append(this.proof);
    morph(this.proof, drawProof(state));
    this.showRemedies(state);
    this.showRate(state.rate);
  }

  /** Explains why no node answers, if the playground is the reason. @param {Playground} state */
  lineFor({ faults }) {
    if (this.remote.socket) {
      if (faults.running.length === 0) return LINES.stopped;
      return faults.paused.length === faults.running.length ? LINES.paused : undefined;
    }
    if (!isDisconnected()) return undefined;
    if (this.hasQuit || (this.remote.wasClosed && navigator.onLine)) return LINES.ended;
    return faults.running.length <= 1 ? LINES.unreachable : undefined;
  }

  /** @param {Line | undefined} line */
  showLine(line) {
    if (this.line === LINES.ended && line !== LINES.ended) {
      this.hasQuit = false;
      this.say("soft", HINT);
    }
    if ((line || this.line) && !isReplaying()) overrideHeader(line);
    this.line = line;
  }

  /** Highlights the buttons that would repair something. @param {Playground} state */
  showRemedies({ faults }) {
    const ids = this.scene.members.map(({ id }) => id);
    const count = countRepairable(faults, ids);
    const label = count === 0 ? "Heal" : `Heal ${count} ${count === 1 ? "fault" : "faults"}`;
    if (this.heal.textContent !== label) this.heal.textContent = label;
    const canStart = ids.some((id) => isStopped(faults, id));
    this.heal.classList.toggle("first", count > 0);
    this.start.classList.toggle("first", canStart);
  }

  /** Follows the rate, which the terminal and other pages also set. @param {number} current */
  showRate(current) {
    if (this.load.dataset.rate === String(current)) return;
    this.load.dataset.rate = String(current);
    const rates = [...new Set([...RATES, current])].sort((a, b) => a - b);
    const options = rates.map((rate) => {
      const label = `${counted(rate)} ${rate === 1 ? "write" : "writes"}/s`;
      return element("option", { value: rate, selected: rate === current }, label);
    });
    this.load.replaceChildren(...options);
  }

  /** @param {string} kind @param {...(Node | string)} content */
  say(kind, ...content) {
    this.reply.className = kind;
    this.reply.replaceChildren(...content);
  }

  /** @param {import("./remote.js").Reply} reply */
  showReply({ said, ok }) {
    // `help`, `status` and `replay` print columns.
    if (ok && said.includes("  "))
      this.say("table", element("pre", { tabindex: 0 }, said), this.dismissButton("Close"));
    else this.say(ok ? "good" : "bad", said.replaceAll("\n", ", ") || "Nothing to do.");
  }

  /** @param {string} command */
  async send(command) {
    this.say("soft", `${command} …`);
    try {
      const reply = await this.remote.send(command);
      this.hasQuit = reply.ok && command === "quit";
      this.showReply(reply);
    } catch (error) {
      const { message } = /** @type {Error} */ (error);
      // A command that kills the node which forwards it gets no reply: the outcome is unknown.
      if (error instanceof NoAnswer) this.say("soft", `${message} "${command}" may have been run.`);
      else this.say("bad", message);
      delete this.load.dataset.rate;
    }
  }
}
