// How fast each host reads and writes its heartbeat on each store.

import { knownAt, value } from "./api.js";
import { el, link, part, word } from "./dom.js";
import { loading } from "./format.js";
import { svg } from "./svg.js";
import { list } from "./table.js";
import { plural } from "./words.js";

/** @typedef {{host: string, state: "ok" | "warn" | "down" | "unknown", text: string, read_us?: number, write_us?: number}} Reading */
/** @typedef {{store: string, type: string, hosts?: Reading[]}} Store */

const PATH = "/v1/stores";
const TONES = { down: "bad", warn: "warn", unknown: "none", ok: "good" };
const SAMPLES = 40;
const GAP_MS = 60000; // after a longer pause the trend starts again

/** @type {{at: number, writes: Map<string, number[]>}} The write times seen while the view is open. */
const trend = { at: 0, writes: new Map() };

/** @type {(store: Store, reading: Reading) => string} */
const keyOf = (store, reading) => `${store.store} ${reading.host}`;

/** @param {Store[]} stores */
function sample(stores) {
  const at = knownAt([PATH]);
  if (at === trend.at) return;
  const before = at - trend.at < GAP_MS ? trend.writes : new Map();
  trend.at = at;
  trend.writes = new Map(stores.flatMap((store) => (store.hosts || []).map((reading) =>
    [keyOf(store, reading), reading.write_us ? [...before.get(keyOf(store, reading)) || [], reading.write_us].slice(-SAMPLES) : []])));
}

/**
 * @param {number | undefined} us
 * @returns {string}
 */
function latency(us) {
  if (!us) return "";
  if (us >= 1e6) return `${(us / 1e6).toFixed(1)}\u00a0s`;
  return `${(us / 1000).toFixed(us < 1000 ? 2 : us < 10000 ? 1 : 0)}\u00a0ms`;
}

/**
 * @param {number[]} samples
 * @param {number} top the value at the upper edge
 * @returns {SVGElement | false}
 */
function sparkline(samples, top) {
  return samples.length > 0 && svg("svg", { class: "sparkline", viewBox: `0 0 ${SAMPLES} 20`, preserveAspectRatio: "none", role: "img", "aria-label": `up to ${latency(Math.max(...samples))}` },
    samples.map((us, i) => {
      const height = Math.max(1, 20 * us / top);
      return svg("rect", { x: i, y: (20 - height).toFixed(1), width: 0.8, height: height.toFixed(1) });
    }));
}

/**
 * @param {Store} store
 * @returns {HTMLElement}
 */
function storeSection(store) {
  const rank = (/** @type {Reading} */ r) => Object.keys(TONES).indexOf(r.state);
  const readings = [...store.hosts || []].sort((a, b) => rank(a) - rank(b));
  const timed = readings.filter((r) => r.write_us).sort((a, b) => (a.write_us || 0) - (b.write_us || 0));
  const slowest = timed.at(-1);
  const ok = readings.filter((r) => r.state === "ok").length;
  const samplesOf = (/** @type {Reading} */ r) => trend.writes.get(keyOf(store, r)) || [];
  const top = Math.max(1, ...readings.map((r) => Math.max(0, ...samplesOf(r))));
  return part(store.store, `${store.store} (${store.type})`,
    el("p", null, word(`Working on ${ok} of ${plural(readings.length, "host")}.`, ok === readings.length ? "good" : ok === 0 ? "bad" : "warn"),
      slowest && ` A write typically takes ${latency(timed[Math.floor((timed.length - 1) / 2)].write_us)}. The slowest host is ${slowest.host}, with ${latency(slowest.write_us)}.`),
    list(`Latency of ${store.store}`, readings, (r) => r.host, [
      { head: "Host", cell: (r) => link("hosts/" + r.host, r.host) },
      { head: "State", cell: (r) => word(r.text, TONES[r.state]), sort: rank },
      { head: "Read", cell: (r) => latency(r.read_us), sort: (r) => r.read_us, number: true },
      { head: "Write", cell: (r) => latency(r.write_us), sort: (r) => r.write_us, number: true },
      { head: "Recent writes", cell: (r) => sparkline(samplesOf(r), top), sort: (r) => Math.max(0, ...samplesOf(r)) },
    ], { noun: "host", pageSize: 20, search: (r) => [r.host, r.text] }));
}

export const stores = {
  title: "Storage",
  needs: () => [PATH],
  render: () => {
    /** @type {Store[] | undefined} */
    const known = value(PATH);
    if (!known) return loading(PATH);
    if (known.length === 0) return el("p", { class: "note warn" }, "No store is configured. Without heartbeats on shared storage, Haven cannot tell a dead host from one that lost its network.");
    sample(known);
    return [
      el("p", { class: "intro" }, "Each host writes a heartbeat to each store and reads those of the others. The bars show the write times since you opened this view."),
      known.map(storeSection),
    ];
  },
};
