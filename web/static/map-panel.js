// @ts-check
// The panel beside the map: the selected host, or else what is going on in the cluster.

import { live, value } from "./api.js";
import { SEVERITY_TONES, firstProblem, paragraphs, summariesOf } from "./banner.js";
import { isOutdated } from "./contact.js";
import { el, link, word } from "./dom.js";
import { faultsPanel } from "./hardware.js";
import { VM_TONES, hostState, isDark, mapAddress, vmState } from "./map-model.js";
import { vmList, whatIfSection } from "./whatif.js";
import { plural, when } from "./words.js";

/** @typedef {import("./banner.js").Status} Status */
/** @typedef {import("./map-model.js").MapHost} MapHost */

/** @typedef {{id?: string, at?: string, kind: string, host?: string, message?: string, text?: string}} ClusterEvent */

const MOST_EVENTS = 6;
const SAME_MOMENT_MS = 5000; // An incident opens some seconds after the first verdict.

/** @type {(host: string) => string} */
export const hostPath = (host) => "/v1/hosts/" + encodeURIComponent(host);

/** @type {(host: MapHost) => boolean} whether its panel needs more than the map has */
export const inTrouble = (host) => host.state !== "up" || Boolean(host.hardware);

/** @type {(host: MapHost) => boolean} whether it makes sense to ask what its failure would do */
export const canFail = (host) => host.role !== "witness" && !isDark(host);

/**
 * @param {MapHost} host
 * @param {import("./whatif.js").WhatIf | undefined} answer
 * @param {URLSearchParams} query
 * @returns {HTMLElement}
 */
export function hostPanel(host, answer, query) {
  const details = inTrouble(host) ? value(hostPath(host.host)) : undefined;
  const summary = details?.summary;
  return el("aside", { class: "panel", "aria-label": "Selected host", "data-key": "host " + host.host }, el("div", { class: "card" },
    el("div", { class: "panel-head" }, el("h3", null, host.host), word(...hostState(host)),
      el("a", { id: "close-host", href: mapAddress(query, { host: "", case: "" }) }, "Close")),
    el("p", { class: "links" }, link("hosts/" + encodeURIComponent(host.host), "Details and actions"), host.incident && link("incidents/" + host.incident, "Incident")),
    summary && paragraphs(summary, value("/v1/status"), true),
    faultsPanel(host.host, details?.hardware),
    host.role === "witness" && el("p", null, "A witness votes and runs no VMs."),
    canFail(host) && whatIfSection(host.host, answer, query),
    !answer && vmList("vms", "VMs on this host", host.vms || [], (vm) => [word(vmState(vm, host), VM_TONES[vmState(vm, host)]), vm.why && el("span", { class: "why" }, vm.why)])));
}

/**
 * @param {Status} status
 * @returns {HTMLElement}
 */
export function newsPanel(status) {
  const first = firstProblem(status); // Its next step is at the top of the page.
  return el("aside", { class: "news", "aria-label": "What is going on", "data-key": "news" },
    summariesOf(status).map((summary) => el("article", {
      class: "card summary is-" + SEVERITY_TONES[summary.severity], "aria-label": summary.title, "data-key": [summary.incident, summary.host, summary.title].join(" "),
    }, el("h3", null, word(summary.title, SEVERITY_TONES[summary.severity])), paragraphs(summary, status, summary.happened !== first?.happened),
    el("p", { class: "links" }, summary.incident && link("incidents/" + summary.incident, "Time line"), summary.host && link("hosts/" + encodeURIComponent(summary.host), summary.host)))),
    Boolean(status.summaries_omitted) && el("p", { "data-key": "more" }, link("incidents", `${plural(status.summaries_omitted, "more problem")}`)),
    !isOutdated() && el("div", { class: "card tip", "data-key": "tip" }, el("h3", null, "What if a host failed?"),
      el("p", { class: "dim" }, "Select a host to see where its VMs would restart, and how soon. Nothing is changed.")),
    status.no_notifications && el("p", { class: "dim", "data-key": "notify" }, "Nobody is notified of failures. ", link("settings", "Add a recipient")),
    live.events.length > 0 && el("div", { class: "card recent", "data-key": "events" }, el("h3", null, "Recent events"),
      el("ol", { class: "events" }, withoutRepeats(live.events).slice(0, MOST_EVENTS).map(eventLine))));
}

/**
 * A host's new state is recorded twice: as a verdict, and in the time line of its incident.
 * @param {ClusterEvent[]} events
 * @returns {ClusterEvent[]} the events without those verdicts
 */
function withoutRepeats(events) {
  const ofIncidents = events.filter(({ kind }) => kind === "incident-opened" || kind === "incident-goes-on");
  return events.filter(({ kind, host, at = "" }) => kind !== "verdict-changed"
    || !ofIncidents.some((other) => other.host === host && Math.abs(Date.parse(other.at || "") - Date.parse(at)) < SAME_MOMENT_MS));
}

/** @type {(event: ClusterEvent) => HTMLElement} */
const eventLine = (event) => el("li", { "data-key": event.id || `${event.at} ${event.text}` },
  el("span", { class: "mono dim" }, event.at ? when(event.at) : ""), " ", el("span", null, event.message || event.text || event.kind));
