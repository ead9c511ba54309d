// When each VM was down, for how long, and why.

import { failure, value } from "./api.js";
import { el, link, name, section, word } from "./dom.js";
import { loading } from "./format.js";
import { percent, svg } from "./svg.js";
import { list } from "./table.js";
import { age, plural, when } from "./words.js";

/** @typedef {{from: string, until?: string, duration_ms?: number, duration_text: string, presumed?: boolean, incident?: string, text: string}} Outage */
/** @typedef {{vm: string, name: string, total_ms?: number, total_text: string, down?: boolean, outages: Outage[]}} History newest outage first */
/** @typedef {{note?: string, vms?: History[]}} Downtime */

const PATH = "/v1/downtime";
const THINNEST = 0.015; // of a strip's width

/** @type {(vm: string) => string} */
export const downtimePath = (vm) => `${PATH}?vm=${encodeURIComponent(vm)}`;

/** @type {(outage: Outage) => number} */
const startOf = (outage) => Date.parse(outage.from);

/** @type {(vm: History) => boolean} */
const isPresumed = (vm) => Boolean(vm.outages[0].presumed);

/** @type {(outage: Outage) => unknown} */
const cause = (outage) => (outage.incident ? el("a", { href: "#/incidents/" + outage.incident, class: "prose" }, outage.text) : outage.text);

/** @type {(outage: Outage) => string} A master that is not upgraded yet sends no text. */
const lengthOf = (outage) => outage.duration_text || age(outage.duration_ms || 0);

/**
 * @param {Outage[]} outages
 * @param {number} from the time at the left edge
 * @param {number} length the time that the strip covers
 * @returns {SVGElement}
 */
function strip(outages, from, length) {
  return svg("svg", { class: "strip", role: "img", "aria-label": plural(outages.length, "outage") }, outages.map((outage) => {
    const width = Math.min(1, Math.max((outage.duration_ms || 0) / length, THINNEST));
    return svg("rect", { x: percent(Math.min((startOf(outage) - from) / length, 1 - width)), width: percent(width), height: "100%" },
      svg("title", {}, `${when(outage.from)}: down for ${lengthOf(outage)}`));
  }));
}

/**
 * @param {string} vm
 * @returns {HTMLElement | false} the section for a VM's page
 */
export function outagesSection(vm) {
  /** @type {Downtime | undefined} */
  const known = value(downtimePath(vm));
  if (!known) return !failure(downtimePath(vm)) && section("Downtime", loading(downtimePath(vm)));
  const { outages = [], total_ms: ms = 0, total_text: total = age(ms) } = known.vms?.[0] || {};
  return section("Downtime",
    el("p", null, outages.length === 0 ? "No outage is recorded." : `${plural(outages.length, "outage")}, ${total} in total.`),
    outages.length > 0 && list("Outages of this VM, newest first", outages, (outage) => outage.from, [
      { head: "Started", cell: (outage) => name(when(outage.from)), sort: startOf },
      { head: "Down for", cell: (outage) => [lengthOf(outage), !outage.until && " so far"], sort: (outage) => outage.duration_ms || 0, number: true },
      { head: "Cause", cell: cause },
    ], { noun: "outage", pageSize: 10 }),
    el("p", { class: "hint" }, known.note));
}

/**
 * @param {History[]} vms
 * @returns {unknown[]}
 */
function history(vms) {
  const outages = vms.flatMap((vm) => vm.outages);
  const first = outages.reduce((time, outage) => Math.min(time, startOf(outage)), Infinity);
  const last = outages.reduce((time, outage) => Math.max(time, startOf(outage) + (outage.duration_ms || 0)), Date.now());
  const presumed = vms.filter(isPresumed).length;
  const down = vms.filter((vm) => vm.down).length - presumed;
  const count = (/** @type {number} */ n, /** @type {string} */ state) => n > 0 && [word(`${n} ${n === 1 ? "is" : "are"} ${state}.`, "bad"), " "];
  return [
    el("p", { class: "lead" }, `${plural(vms.length, "VM")} had ${plural(outages.length, "outage")} since ${when(first)}. `, count(down, "still down"), count(presumed, "presumed down")),
    list("Downtime of each VM", vms, (vm) => vm.vm, [
      { head: "VM", cell: (vm) => [link("vms/" + vm.vm, vm.name), vm.down && [" ", word(isPresumed(vm) ? "presumed down" : "down", "bad")]], sort: (vm) => vm.name },
      { head: "Outages", cell: (vm) => vm.outages.length, sort: (vm) => vm.outages.length, number: true },
      { head: "Total", cell: (vm) => name(vm.outages.length === 1 ? lengthOf(vm.outages[0]) : vm.total_text || age(vm.total_ms || 0)), sort: (vm) => vm.total_ms || 0, number: true },
      { head: "History", cell: (vm) => strip(vm.outages, first, Math.max(1, last - first)), sort: (vm) => startOf(vm.outages[vm.outages.length - 1]) },
      { head: "Latest", cell: (vm) => name(when(vm.outages[0].from)), sort: (vm) => startOf(vm.outages[0]) },
      { head: "Cause", cell: (vm) => cause(vm.outages[0]), sort: (vm) => vm.outages[0].text },
    ], { address: true, noun: "VM", example: "name, host, cause …", search: (vm) => [vm.name, ...vm.outages.map((outage) => outage.text)] }),
  ];
}

export const downtime = {
  title: "Downtime",
  needs: () => [PATH],
  render: () => {
    /** @type {Downtime | undefined} */
    const known = value(PATH);
    if (!known) return loading(PATH);
    return [known.vms?.length ? history(known.vms) : el("p", { class: "lead" }, word("No VM outage is recorded.", "good")), el("p", { class: "hint", "data-key": "note" }, known.note)];
  },
};
