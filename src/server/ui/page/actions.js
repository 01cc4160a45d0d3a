// The playground's buttons for the node or link that is selected on the ring.

import { leaderOf } from "./cluster.js";
import { element } from "./draw.js";
import { notify } from "./notice.js";
import { ask } from "./question.js";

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

/** What the commands do that cannot be undone. @type {Record<string, string[]>} */
const QUESTIONS = {
  wipe: ["Erase the disk of NODE?", "Erase it", "It then joins as a new member."],
  remove: ["Remove NODE from the cluster for good?", "Remove it", "Its process ends."],
};

export class Actions {
  /** @param {import("./main.js").Scene} scene @param {(command: string) => Promise<void>} send */
  constructor(scene, send) {
    this.scene = scene;
    this.send = send;
    this.row = element("div", { class: "tools actions", role: "group", tabindex: -1 });
    /** The selected element of the ring. @type {SVGElement | undefined} */
    this.selected = undefined;
    this.close();
    addEventListener("click", (event) => this.select(event));
    addEventListener("keydown", (event) => {
      if (event.key === "Enter" || event.key === " ") this.select(event);
      if (event.key === "Escape" && this.row.contains(document.activeElement)) this.close();
    });
  }

  /** @param {Event} event */
  select(event) {
    const target = /** @type {Element} */ (event.target).closest?.("[data-node], [data-link]");
    if (!(target instanceof SVGElement)) return;
    event.preventDefault();
    this.selected = target;
    const { node, link = "" } = target.dataset;
    if (node) this.showNode(`n${node}`);
    else this.showLink(link.split(" "));
    // Focus the row, not its first button, or a second press of the same key would kill the node.
    this.row.focus();
  }

  close() {
    this.selected?.focus();
    this.selected = undefined;
    this.showNode("leader");
  }

  /** @param {string} node */
  showNode(node) {
    const buttons = ACTIONS.map(([label, command]) => this.button(label, command(node)));
    const useful = buttons.filter(({ title }) => title !== "start leader");
    this.show(node === "leader" ? "The leader" : node, useful);
  }

  /** @param {string[]} ends */
  showLink([a, b]) {
    this.show(`n${a} – n${b}`, [
      this.button("Cut", `cut n${a} n${b}`),
      this.button(`Cut n${a} → n${b}`, `cut n${a} -> n${b}`),
      this.button(`Cut n${b} → n${a}`, `cut n${b} -> n${a}`),
    ]);
  }

  /** @param {string} name @param {HTMLElement[]} buttons */
  show(name, buttons) {
    this.row.replaceChildren(element("b", {}, name), ...buttons);
    this.row.setAttribute("aria-label", `${name}: faults to inject`);
    this.row.classList.toggle("selected", Boolean(this.selected));
    if (this.selected)
      this.row.append(element("button", { class: "close", click: () => this.close() }, "Close"));
    this.update();
  }

  /** Disables the buttons that cannot work now. They stay, so that the others do not move. */
  update() {
    for (const button of this.row.querySelectorAll("button")) {
      button.disabled = Boolean(button.title) && !this.canWork(button.title);
    }
  }

  /** @param {string} command */
  canWork(command) {
    const { faults, members } = this.scene;
    const [verb, node] = command.split(" ");
    const running = faults?.running ?? [];
    if (node === "leader") return running.length > 0;
    const id = Number(node.slice(1));
    const runs = running.includes(id);
    if (verb === "kill" || verb === "pause") return runs;
    const isMember = members.some((member) => member.id === id);
    return verb === "start" ? isMember && !runs : isMember || runs;
  }

  /** Asks first if it cannot be undone. The leader may change meanwhile. @param {string} command */
  async run(command) {
    const [verb, target] = command.split(" ");
    if (!QUESTIONS[verb]) return this.send(command);
    const leader = leaderOf(this.scene);
    if (target === "leader" && !leader) return notify("No node leads now.", "bad");
    const node = target === "leader" ? `n${leader}` : target;
    const [question, label, effect] = QUESTIONS[verb];
    if (!(await ask(question.replace("NODE", node), label, effect))) return;
    await this.send(`${verb} ${node}`);
  }

  /** @param {string} label @param {string} command */
  button(label, command) {
    const click = () => {
      // On a small screen the buttons cover the ring, which is about to show the effect.
      if (getComputedStyle(this.row).position === "fixed") this.close();
      return this.run(command);
    };
    return element("button", { title: command, click }, label);
  }
}
