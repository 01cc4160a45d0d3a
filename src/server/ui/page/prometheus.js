// A node's metrics as Prometheus reads them. A plain link could not carry the token.

import { element } from "./draw.js";
import { heading, notLoaded } from "./key-parts.js";

/** @param {HTMLElement} view @param {import("./nodes.js").Nodes} nodes */
export async function showPrometheus(view, nodes) {
  const waiting = element("p", { class: "soft" }, "Reading…");
  const title = heading(`${location.protocol}//${nodes.host}/metrics`, "as Prometheus reads it");
  view.replaceChildren(element("section", {}, title, waiting));
  const drawn = await nodes.text("/metrics").then(
    (text) => element("pre", {}, text),
    (error) => notLoaded("the metrics", error),
  );
  waiting.replaceWith(drawn);
}
