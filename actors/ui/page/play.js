// The playground's panel: what can be done to the nodes, with the mouse, the keyboard or a word. It is there only on
// nodes of `quorate playground`.

import { element } from "./draw.js";
import { tell } from "./told.js";

/** @typedef {import("./main.js").Scene} Scene */
/** @typedef {import("./nodes.js").Nodes} Nodes */

/** What can be done to a node: a name, and the word for it. @type {[string, (node: string) => string][]} */
const HARMS = [
  ["Kill", (node) => `kill ${node}`],
  ["Start", (node) => `start ${node}`],
  ["Stand still 5 s", (node) => `pause ${node} 5s`],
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
    this.harms = element("div", { class: "tools" });
    this.word = /** @type {HTMLInputElement} */ (element("input", {
      placeholder: "or a word: cut n1 -> n2", "aria-label": "A word, such as: cut n1 -> n2", autocomplete: "off", spellcheck: "false",
    }));
    const form = element("form", { submit: (/** @type {Event} */ event) => {
      event.preventDefault();
      this.say(this.word.value);
      this.word.value = "";
    } }, this.word);
    const load = element("select", { "aria-label": "Writes a second", change: (/** @type {any} */ event) => this.say(`load ${event.target.value}`) },
      ...["0", "100", "1000", "5000"].map((rate) => element("option", { value: rate, selected: rate === "100" }, `${rate} writes a second`)));
    panel.append(this.proof, this.harms, element("div", { class: "tools" },
      this.button("Heal everything", "heal"), this.button("Start all", "start"), this.button("Add a node", "add"), load, form));
    this.choose("leader");
    addEventListener("click", (event) => this.chosen(event));
    addEventListener("keydown", (event) => {
      if (event.key === "Enter" || event.key === " ") this.chosen(event);
    });
  }

  /** @param {string} name @param {string} word */
  button(name, word) {
    return element("button", { title: word, click: () => this.say(word) }, name);
  }

  /** A node or a way between two was chosen on the ring. @param {Event} event */
  chosen(event) {
    const chosen = /** @type {Element} */ (event.target).closest?.("[data-node], [data-link]");
    if (!chosen || this.panel.hidden) return;
    event.preventDefault();
    const [node, link] = [chosen.getAttribute("data-node"), chosen.getAttribute("data-link")];
    if (node) this.choose(`n${node}`);
    else if (link) this.chooseLink(link.split(" "));
    /** @type {HTMLElement | null} */ (this.harms.querySelector("button"))?.focus();
  }

  /** @param {string} node */
  choose(node) {
    const name = node === "leader" ? "The leader" : node;
    this.harms.replaceChildren(element("b", {}, name), ...HARMS.map(([label, word]) => this.button(label, word(node))));
  }

  /** @param {string[]} ends */
  chooseLink([a, b]) {
    this.harms.replaceChildren(element("b", {}, `n${a} – n${b}`),
      this.button("Cut", `cut n${a} n${b}`),
      this.button(`Cut n${a} → n${b}`, `cut n${a} -> n${b}`),
      this.button(`Cut n${b} → n${a}`, `cut n${b} -> n${a}`),
      element("button", { click: () => this.choose("leader") }, "Back to the leader"));
  }

  update() {
    const { proof } = this.scene;
    this.panel.hidden = proof === undefined;
    if (proof === undefined) return;
    this.proof.textContent = proof;
    const holds = / lost 0 .* doubled 0 .* stale 0 /.test(proof);
    this.proof.className = `proof ${holds ? "good" : "bad"}`;
  }

  /** @param {string} word */
  async say(word) {
    if (word.trim() === "") return;
    tell(`${word} …`);
    try {
      const { said } = await this.nodes.json("/ui/do", { method: "POST", body: word });
      tell(said || "Done.");
    } catch (error) {
      // Whoever is killed takes the answer along.
      const isGone = word.startsWith("kill") || word.startsWith("restart") || word.startsWith("wipe") || word.startsWith("remove");
      tell(isGone ? `${word}: done.` : String(/** @type {Error} */ (error).message), !isGone);
    }
  }
}
