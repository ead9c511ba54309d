// A host's parts, their faults, and what Haven does about them.

import { button } from "./actions.js";
import { dim, el, link, section, word } from "./dom.js";
import { table } from "./table.js";
import { plural, when } from "./words.js";

/** @typedef {{source: string, kind: string, name: string, state: string, detail?: string}} Part */
/** @typedef {Part & {since: string, text: string, effect: string, from_start?: boolean, shared?: boolean, acknowledged_by?: string}} Fault */

/**
 * @typedef {object} Hardware
 * @property {string} state ok, degraded, failing or unknown
 * @property {number} part_count
 * @property {Part[]} [parts] only in an answer about one host
 * @property {Fault[]} [faults]
 * @property {string} [response]
 * @property {{vm: string, name: string, why: string}[]} [staying]
 */

/** @type {Record<string, string>} of hosts and of parts */
const TONES = { ok: "good", degraded: "warn", warning: "warn", failing: "bad", critical: "bad" };

/** @type {Record<string, string>} */
const KINDS = {
  power_supply: "Power supply", fan: "Fan", temperature: "Temperature", memory: "Memory", processor: "Processor",
  system_disk: "System disk", bond: "Bond", multipath: "Multipath",
};

/** @type {Record<string, number>} */
const RANKS = { failing: 0, critical: 0, degraded: 1, warning: 1, ok: 2 };

/** @type {(state?: string) => number} the worst first */
export const hardwareRank = (state = "") => RANKS[state] ?? 3;

/** @type {(state: string) => HTMLElement} */
const stateWord = (state) => word(state === "ok" ? "OK" : state, TONES[state] || "none");

/** @type {(hardware?: Hardware) => HTMLElement} */
export const hardwareWord = (hardware) => (hardware ? stateWord(hardware.state) : dim("unknown"));

/**
 * @param {Fault} fault
 * @returns {string}
 */
function faultText(fault) {
  const text = fault.text.charAt(0).toUpperCase() + fault.text.slice(1);
  if (fault.acknowledged_by) return `${text}. Acknowledged by ${fault.acknowledged_by}.`;
  if (fault.from_start) return `${text}. It was so at the first reading, so it moves no VM.`;
  return `${text}, since ${when(fault.since)}.${fault.shared ? " Most hosts have such a fault." : ""}`;
}

/** @type {(hardware?: Hardware) => HTMLElement[]} for the list of hosts */
export const faultNotes = (hardware) => (hardware?.faults || []).map((fault) => el("div", { class: TONES[fault.effect] || "dim" }, faultText(fault)));

/** @type {(host: string, hardware?: Hardware) => HTMLElement | null | undefined | false} */
export const acknowledgeButton = (host, hardware) => hardware?.faults?.some((fault) => !fault.acknowledged_by) && button("acknowledge", { host });

/**
 * @param {string} host
 * @param {Hardware} [hardware]
 * @returns {HTMLElement | false} the faults beside the map
 */
export const faultsPanel = (host, hardware) => Boolean(hardware?.faults) &&
  el("div", { class: "stack", "data-key": "faults" }, faultNotes(hardware), el("div", { class: "buttons" }, acknowledgeButton(host, hardware)));

/**
 * @param {string} host
 * @param {Hardware} [hardware]
 * @returns {HTMLElement | undefined}
 */
export function hardwareSection(host, hardware) {
  if (!hardware) return undefined;
  const { faults = [], staying = [], parts = [] } = hardware;
  return section("Hardware",
    el("p", { "data-key": "state" }, stateWord(hardware.state), hardware.response && `: ${hardware.response}.`),
    faults.map((fault) => el("p", { class: "note " + (TONES[fault.effect] || ""), "data-key": partKey(fault) }, faultText(fault))),
    staying.length > 0 && table("VMs that cannot leave " + host, ["VM that cannot leave", "Why"],
      staying.map((vm) => ({ key: vm.vm, cells: [link("vms/" + vm.vm, vm.name), vm.why] })), { noun: "VM" }),
    parts.length > 0 && el("details", { class: "more", "data-key": faults.length > 0 ? "faulty parts" : "parts", open: faults.length > 0 }, el("summary", null, plural(parts.length, "part")),
      table("Parts of " + host, ["Part", "Kind", "State", "Reading", "Source"], [...parts].sort((a, b) => hardwareRank(a.state) - hardwareRank(b.state)).map(partRow), { noun: "part" })));
}

/** @type {(part: Part) => string} */
const partKey = (part) => [part.source, part.kind, part.name].join(" ");

/** @type {(part: Part) => import("./table.js").Row} */
const partRow = (part) => ({
  key: partKey(part), sort: { 2: hardwareRank(part.state) },
  cells: [part.name, KINDS[part.kind] || part.kind, stateWord(part.state), part.detail, part.source === "bmc" ? "BMC" : part.source],
});
