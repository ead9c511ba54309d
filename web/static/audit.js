// The audit log: what operators did and tried, as sentences.

import { value } from "./api.js";
import { el, name } from "./dom.js";
import { loading, stateWord } from "./format.js";
import { list } from "./table.js";
import { when } from "./words.js";

/**
 * @typedef {object} Entry
 * @property {string} at
 * @property {string} by
 * @property {string} what
 * @property {string} sentence
 * @property {string} [with]
 * @property {string} [via]
 * @property {string} [from]
 * @property {string} [agent]
 * @property {string} [reason]
 * @property {boolean} [force]
 * @property {string} [outcome]
 * @property {string} [detail]
 * @property {string} [detail_text]
 */

const PATH = "/v1/audit";

/** @type {(entry: Entry) => string} How the user logged in, from where, and at which agent. */
const origin = ({ via, from, agent }) => [via === "local" ? "local socket" : via, from && `from ${from}`, agent && `on ${agent}`].filter(Boolean).join(" ");

export const audit = {
  title: "Audit",
  needs: () => [PATH],
  render: () => {
    /** @type {Entry[] | undefined} */
    const entries = value(PATH);
    if (!entries) return loading(PATH);
    return list("Audit log, newest first", entries, (entry) => entry.at + entry.by + entry.what, [
      { head: "When", cell: (entry) => name(when(entry.at)), sort: (entry) => Date.parse(entry.at) },
      { head: "Action", cell: (entry) => [entry.sentence, entry.reason && el("div", { class: "dim long" }, "Reason: ", el("q", null, entry.reason))], sort: (entry) => entry.sentence },
      { head: "Result", cell: (entry) => entry.outcome && [stateWord(entry.outcome), el("div", { class: "hint" }, entry.detail_text || entry.detail)], sort: (entry) => entry.outcome },
      { head: "Access", cell: (entry) => el("span", { class: "hint" }, origin(entry)), sort: origin },
    ], {
      address: true, noun: "action", example: "user, host, VM …", empty: "No operator has changed anything yet.",
      search: (entry) => [entry.sentence, entry.reason, entry.outcome, entry.detail_text || entry.detail, origin(entry)],
    });
  },
};
