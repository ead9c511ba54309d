// The observations behind a verdict, folded away.

import { el, word } from "./dom.js";
import { age, plural } from "./words.js";

/** @typedef {{kind: string, store?: string, value: string, observer: string, age_ms: number, detail?: string}} Evidence */

/**
 * observations has one line for each question and answer, with all who gave it.
 * @param {Evidence[]} list
 * @param {string} key
 * @param {boolean} [open]
 * @returns {HTMLElement}
 */
export function observations(list, key, open) {
  /** @type {Map<string, {head: string, value: string, by: string[]}>} */
  const groups = new Map();
  for (const e of list) {
    const head = e.kind + (e.store ? ` on ${e.store}` : "");
    const group = groups.get(head + e.value) || { head, value: e.value, by: [] };
    group.by.push(`${e.observer}, ${age(e.age_ms)} old${e.detail ? ` (${e.detail})` : ""}`);
    groups.set(head + e.value, group);
  }
  return el("details", { "data-key": key, open }, el("summary", null, `Raw evidence (${plural(list.length, "observation")})`),
    el("ul", { class: "evidence" }, [...groups.values()].map((g) => el("li", { "data-key": g.head + g.value }, `${g.head}: `, word(g.value), ` by ${g.by.join("; ")}`))));
}
