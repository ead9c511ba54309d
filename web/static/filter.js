// Filters of long lists. What is typed stands in the address of the page.

import { el } from "./dom.js";

// matches says whether every word of the filter is in one of the texts.
export function matches(filter, ...texts) {
  const all = texts.filter(Boolean).join("\n").toLowerCase();
  return filter.toLowerCase().split(/\s+/).every((part) => all.includes(part));
}

export function filterBox(label, example, filter, count) {
  return el("div", { class: "filter", role: "search", "data-key": "filter" },
    el("label", { for: "filter" }, label), el("input", { id: "filter", type: "search", value: filter, placeholder: example, autocomplete: "off", spellcheck: "false" }),
    el("span", { class: "dim", role: "status" }, count));
}
