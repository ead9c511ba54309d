// An incident's time line as a chart, with a lane per path and per VM.

import { el, link, word } from "./dom.js";
import { duration } from "./format.js";
import { percent, svg } from "./svg.js";
import { clock, plural } from "./words.js";

/** @typedef {{from: string, to: string, state: string, text: string}} Span */
/** @typedef {{kind: string, label: string, vm?: string, spans: Span[]}} Lane */
/** @typedef {{from: string, to: string, lanes: Lane[]}} Chart */

/**
 * @typedef {object} Scale
 * @property {Map<number, number>} places of each moment at which a span starts or ends, from 0 to 1
 * @property {number[]} ticks the moments that are labelled
 * @property {boolean} shortened
 */

/** @type {Record<string, string>} */
const TONES = { up: "good", down: "bad", busy: "busy", unknown: "none" };

const LONGEST_MS = 20000; // a longer time without a change is drawn this long
const TICK_GAP = 0.09;    // of the chart's width
const THINNEST = 0.006;
const VMS_SHOWN = 12;     // the other VMs are folded

/**
 * Long waits are shortened, so that the seconds around them stay readable.
 * @param {Chart} chart
 * @returns {Scale}
 */
function scaleOf(chart) {
  const times = [chart, ...chart.lanes.flatMap((lane) => lane.spans)].flatMap(({ from, to }) => [Date.parse(from), Date.parse(to)]);
  const moments = [...new Set(times)].sort((a, b) => a - b);
  let total = 0;
  const drawn = moments.map((moment, i) => (total += Math.min(moment - (moments[i - 1] ?? moment), LONGEST_MS)));
  const places = new Map(moments.map((moment, i) => [moment, total ? drawn[i] / total : 0]));
  let last = -1;
  const ticks = [...places].filter(([, place]) => {
    if (place - last < TICK_GAP || (place < 1 && 1 - place < 1.5 * TICK_GAP)) return false;
    last = place || TICK_GAP / 2; // The first label is not centred, so it needs more room.
    return true;
  }).map(([moment]) => moment);
  return { places, ticks, shortened: total < moments[moments.length - 1] - moments[0] };
}

/** @type {(scale: Scale, time: string) => number} */
const placeOf = (scale, time) => scale.places.get(Date.parse(time)) || 0;

/** @type {(span: Span) => string} */
const describe = (span) => `${span.text}, from ${clock(span.from)}` + (span.from === span.to ? "" : ` for ${duration(Date.parse(span.to) - Date.parse(span.from))}`);

/**
 * @param {Span} span
 * @param {Scale} scale
 * @returns {SVGElement}
 */
function bar(span, scale) {
  const from = Math.min(placeOf(scale, span.from), 1 - THINNEST);
  const width = Math.max(placeOf(scale, span.to) - from, THINNEST);
  return svg("foreignObject", { x: percent(from), width: percent(width), height: "100%" },
    el("div", { class: `span ${TONES[span.state] || "none"}`, title: describe(span) }, el("span", null, span.text)));
}

/**
 * @param {Lane} lane
 * @param {Scale} scale
 * @returns {HTMLElement}
 */
function laneRow(lane, scale) {
  const last = lane.spans.at(-1);
  return el("li", { class: "lane", "data-kind": lane.kind, "data-key": `${lane.kind} ${lane.vm || lane.label}` },
    el("span", { class: "lane-name" }, lane.vm ? link("vms/" + lane.vm, lane.label) : lane.label),
    svg("svg", { role: "img", "aria-label": lane.spans.map(describe).join("; ") }, lane.spans.map((span) => bar(span, scale))),
    el("span", { class: "lane-end" }, last && word(last.text, TONES[last.state] || "none")));
}

/**
 * @param {Scale} scale
 * @param {boolean} open
 * @returns {HTMLElement}
 */
function axis(scale, open) {
  const labels = scale.ticks.map((moment) => {
    const place = scale.places.get(moment) || 0;
    const anchor = place === 0 ? "start" : place === 1 ? "end" : "middle";
    return svg("g", { class: anchor }, svg("line", { x1: percent(place), x2: percent(place), y1: "75%", y2: "100%" }),
      svg("text", { x: percent(place), y: "55%", "text-anchor": anchor }, clock(moment)));
  });
  return el("div", { class: "lane axis", "aria-hidden": "true" }, el("span", { class: "lane-name" }), svg("svg", {}, labels), el("span", { class: "lane-end" }, open ? "Now" : "At the end"));
}

/**
 * @param {Chart} chart
 * @param {boolean} open the incident is not over
 * @returns {HTMLElement}
 */
export function timeline(chart, open) {
  const scale = scaleOf(chart);
  /** @type {(name: string, lanes: Lane[]) => HTMLElement | false} */
  const group = (name, lanes) => lanes.length > 0 && el("ul", { class: "lanes", "aria-label": name, "data-key": name }, lanes.map((lane) => laneRow(lane, scale)));
  const up = (/** @type {Lane} */ lane) => Number(lane.spans.at(-1)?.state === "up");
  const vms = chart.lanes.filter((lane) => lane.kind === "vm");
  if (vms.length > VMS_SHOWN) vms.sort((a, b) => up(a) - up(b)); // VMs that are not up stay in sight.
  const folded = vms.slice(VMS_SHOWN);
  return el("div", { class: "timeline", "data-key": "timeline" },
    axis(scale, open),
    group("Haven", chart.lanes.filter((lane) => lane.kind === "haven")),
    group("Paths to the host", chart.lanes.filter((lane) => lane.kind !== "vm" && lane.kind !== "haven")),
    group("VMs", vms.slice(0, VMS_SHOWN)),
    folded.length > 0 && el("details", { "data-key": "more" }, el("summary", null, plural(folded.length, "more VM")), group("More VMs", folded)),
    scale.shortened && el("p", { class: "hint", "data-key": "shortened" }, "Long waits are drawn shorter than they were."));
}
