// The panel that injects faults. Only nodes of `quorate playground` show it.

import { element } from "./draw.js";
import { NoAnswer } from "./nodes.js";
import { notify } from "./notice.js";

/** @typedef {import("./main.js").Scene} Scene */
/** @typedef {import("./nodes.js").Nodes} Nodes */

/** The label and command of each action on a node. @type {[string, (node: string) => string][]} */
const ACTIONS = [
  ["Kill", (node) => `kill ${node}`],
  ["Start", (node) => `start ${node}`],
  ["Pause for 5 s", (node) => `pause ${node} 5s`],
  ["Isolate", (node) => `isolate ${node}`],
  ["Slow network", (node) => `slow ${node} 200ms`],
  ["Slow disk", (node) => `disk ${node} slow`],
  ["Full disk", (node) => `disk ${node} full`],
  ["Failing disk", (node) => `disk ${node} fails`],
  ["Lose the disk", (node) => `wipe ${node}`],
  ["Remove", (node) => `remove ${node}`],
];

export class Play {
  /** @param {HTMLElement} panel @param {Scene} scene @param {Nodes} nodes */
  constructor(panel, scene, nodes) {
    this.panel = panel;
    this.scene = scene;
    this.nodes = nodes;
    this.proof = element("p", { class: "proof" });
    this.actions = element("div", { class: "tools" });
    this.word = /** @type {HTMLInputElement} */ (
      element("input", {
        placeholder: "or a command: cut n1 -> n2",
        "aria-label": "A command, such as: cut n1 -> n2",
        autocomplete: "off",
        spellcheck: "false",
      })
    );
    const form = element(
      "form",
      {
        submit: (/** @type {Event} */ event) => {
          event.preventDefault();
          this.send(this.word.value);
          this.word.value = "";
        },
      },
      this.word,
    );
    const load = element(
      "select",
      {
        "aria-label": "Writes a second",
        change: (/** @type {any} */ event) => this.send(`load ${event.target.value}`),
      },
      ...["0", "100", "1000", "5000"].map((rate) =>
        element("option", { value: rate, selected: rate === "100" }, `${rate} writes a second`),
      ),
    );
    panel.append(
      this.proof,
      this.actions,
      element(
        "div",
        { class: "tools" },
        this.button("Heal everything", "heal"),
        this.button("Start all", "start"),
        this.button("Add a node", "add"),
        load,
        form,
      ),
    );
    this.choose("leader");
    addEventListener("click", (event) => this.chosen(event));
    addEventListener("keydown", (event) => {
      if (event.key === "Enter" || event.key === " ") this.chosen(event);
    });
  }

  /** @param {string} name @param {string} word */
  button(name, word) {
    return element("button", { title: word, click: () => this.send(word) }, name);
  }

  /** Handles the selection of a node or a link on the ring. @param {Event} event */
  chosen(event) {
    const chosen = /** @type {Element} */ (event.target).closest?.("[data-node], [data-link]");
    if (!chosen || this.panel.hidden) return;
    event.preventDefault();
    const node = chosen.getAttribute("data-node");
    const link = chosen.getAttribute("data-link");
    if (node) this.choose(`n${node}`);
    else if (link) this.chooseLink(link.split(" "));
    /** @type {HTMLElement | null} */ (this.actions.querySelector("button"))?.focus();
  }

  /** @param {string} node */
  choose(node) {
    const name = node === "leader" ? "The leader" : node;
    this.actions.replaceChildren(
      element("b", {}, name),
      ...ACTIONS.map(([label, word]) => this.button(label, word(node))),
    );
  }

  /** @param {string[]} ends */
  chooseLink([a, b]) {
    this.actions.replaceChildren(
      element("b", {}, `n${a} – n${b}`),
      this.button("Cut", `cut n${a} n${b}`),
      this.button(`Cut n${a} → n${b}`, `cut n${a} -> n${b}`),
      this.button(`Cut n${b} → n${a}`, `cut n${b} -> n${a}`),
      element("button", { click: () => this.choose("leader") }, "Back to the leader"),
    );
  }

  update() {
    const { proof, holds } = this.scene;
    this.panel.hidden = proof === undefined;
    if (proof === undefined) return;
    this.proof.textContent = proof;
    this.proof.className = `proof ${holds ? "good" : "bad"}`;
  }

  /** @param {string} word */
  async send(word) {
    if (word.trim() === "") return;
    notify(`${word} …`);
    try {
      const { said, ok } = await this.nodes.json("/ui/do", { method: "POST", body: word });
      notify(said || "Done.", ok ? "good" : "bad");
    } catch (error) {
      const { message } = /** @type {Error} */ (error);
      // A command that kills the node which forwards it gets no reply: the outcome is unknown.
      if (error instanceof NoAnswer) notify(`${message} "${word}" may have stopped it.`, "soft");
      else notify(message, "bad");
    }
  }
}
