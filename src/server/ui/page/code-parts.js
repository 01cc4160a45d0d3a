// Divides a very long text into parts, and searches all of them. A text area takes time for each of
// its lines whenever a key is pressed: half a second for a megabyte of indented JSON.

import { counted, element } from "./draw.js";

const PART_LINES = 5000;
/** Up to here, the browser's own search and "Select all" are worth more than speed. */
const UNDIVIDED_LINES = 10_000;

export class CodeParts {
  /** The text before and after the part in the text area. */
  before = "";
  after = "";
  /** How many lines `before` has. */
  firstLine = 0;
  #choice = /** @type {HTMLSelectElement} */ (
    element("select", {
      "aria-label": "The part to edit",
      change: () => this.show(this.#choice.selectedIndex * PART_LINES),
    })
  );
  #search = /** @type {HTMLInputElement} */ (
    element("input", {
      type: "search",
      "aria-label": "Find in all parts",
      placeholder: "Find in all parts",
      autocapitalize: "off",
      keydown: ({ key, ctrlKey, metaKey }) =>
        key === "Enter" && !ctrlKey && !metaKey && this.#find(),
    })
  );
  #result = element("span", { class: "soft", role: "status" });
  element = element(
    "div",
    { class: "tools parts", input: (event) => event.stopPropagation() },
    this.#choice,
    this.#search,
    this.#result,
  );

  /** @param {import("./code-box.js").CodeBox} box */
  constructor(box) {
    this.box = box;
  }

  /**
   * Puts the part with this line into the text area.
   * @param {number} line
   * @param {string} [text]
   */
  show(line, text = this.box.text) {
    const lines = text.split("\n");
    const size = lines.length > UNDIVIDED_LINES ? PART_LINES : lines.length;
    const part = Math.floor(Math.min(line, lines.length - 1) / size);
    const [from, to] = [part * size, (part + 1) * size];
    this.firstLine = from;
    this.before = [...lines.slice(0, from), ""].join("\n");
    this.after = ["", ...lines.slice(to)].join("\n");
    const options = Array.from({ length: Math.ceil(lines.length / size) }, (_, at) => {
      const last = Math.min(lines.length, (at + 1) * size);
      const label = `Lines ${counted(at * size + 1)} to ${counted(last)}`;
      return element("option", { selected: at === part }, label);
    });
    this.#choice.replaceChildren(...options);
    this.element.hidden = options.length === 1;
    this.box.load(lines.slice(from, to).join("\n"));
  }

  /** The focus stays in the field, so that Enter finds the next place and overwrites nothing. */
  #find() {
    const { text, area } = this.box;
    const wanted = this.#search.value;
    const next = text.indexOf(wanted, this.before.length + area.selectionEnd);
    const at = next < 0 ? text.indexOf(wanted) : next;
    const line = at < 0 ? undefined : this.box.reveal(at, wanted.length);
    this.#result.textContent = line === undefined ? "Not found" : `Line ${counted(line + 1)}`;
  }
}
