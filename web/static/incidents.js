// Incidents: the list, and the page of one incident.

import { value } from "./api.js";
import { el, facts, link, name, section, word } from "./dom.js";
import { observations } from "./evidence.js";
import { duration, label, loading, stateWord } from "./format.js";
import { sentences, severityOf } from "./summary.js";
import { list, table } from "./table.js";
import { timeline } from "./timeline.js";
import { plural, when } from "./words.js";

/**
 * Fields that end in _text are ready to show.
 * @typedef {object} Incident
 * @property {string} id
 * @property {string} host
 * @property {string} step
 * @property {string} verdict
 * @property {string} [cause] the first verdict that said what is wrong
 * @property {string} [suspected_at]
 * @property {string} opened_at
 * @property {string} [closed_at]
 * @property {import("./summary.js").Summary} summary
 * @property {import("./timeline.js").Chart} [chart]
 * @property {import("./required.js").ActionRequired[]} [action_required]
 * @property {Hold} [hold]
 * @property {string} [hold_text]
 * @property {string} [outcome]
 * @property {string} [outcome_text]
 * @property {string} [response]
 * @property {string} [response_text]
 * @property {{at: string, detail?: string}} [proof]
 * @property {string} [proof_text]
 * @property {string} [partial_proof_text]
 * @property {IncidentVM[]} [vms]
 * @property {Attempt[]} [attempts]
 * @property {Entry[]} [timeline]
 * @property {number} [dropped]
 * @property {string} boot
 * @property {{host: string, path: string}} [recording]
 */

/**
 * @typedef {object} IncidentVM
 * @property {string} vm
 * @property {string} name
 * @property {string} phase
 * @property {string} owner
 * @property {string} [status]
 * @property {string} [ordered_at]
 * @property {string} [reported_at]
 * @property {boolean} [awaits_proof]
 * @property {string} [state_text]
 * @property {string} [guest_text] whether its guest worked after the restart, and what Haven then did
 * @property {Hold} [hold]
 * @property {string} [hold_text]
 * @property {string} [explanation]
 * @property {string} [explanation_text]
 */

/** @typedef {{reason: string, detail?: string}} Hold */
/** @typedef {{n: number, action: string, by: string, begun_at: string, ended_at?: string, proved: boolean, nothing_sent?: boolean, detail?: string, detail_text?: string}} Attempt */
/** @typedef {{at: string, step: string, by: string, what: string, what_text?: string, evidence?: import("./evidence.js").Evidence[]}} Entry */

const LIST = "/v1/incidents";

/** @type {(id: string) => string} */
const detailPath = (id) => `${LIST}/${encodeURIComponent(id)}`;

/** @type {(incident: Incident) => number} */
const startOf = (incident) => Date.parse(incident.suspected_at || incident.opened_at);

/** @type {(incident: Incident) => number | undefined} */
const lengthOf = (incident) => (incident.closed_at ? Date.parse(incident.closed_at) - startOf(incident) : undefined);

/** @type {(incident: Incident) => HTMLElement} */
const statusWord = (incident) => word(severityOf(incident.summary).text, severityOf(incident.summary).tone);

/**
 * @param {Incident} incident
 * @returns {HTMLElement}
 */
function card(incident) {
  const summary = incident.summary;
  const length = lengthOf(incident);
  return el("article", { class: `incident ${incident.closed_at ? "closed" : "open"} ${severityOf(summary).tone}`, "data-key": incident.id, "aria-label": `Incident of ${incident.host || "the whole cluster"}` },
    el("p", { class: "head" }, statusWord(incident), incident.host ? link("hosts/" + incident.host, incident.host) : link("hosts", "All hosts"),
      el("span", { class: "dim" }, length === undefined ? `since ${when(startOf(incident))}` : `${when(startOf(incident))}, lasted ${duration(length)}`)),
    sentences(summary, incident.action_required));
}

export const incidents = {
  title: "Incidents",
  /** @type {(id: string) => string} */
  nameOf: (id) => (value(detailPath(id)) ? value(detailPath(id)).summary.title : "Incident"),
  /** @type {(id: string) => string[]} */
  needs: (id) => [id ? detailPath(id) : LIST],
  /** @type {(id: string) => unknown} */
  render: (id) => (id ? one(id) : all()),
};

/** @returns {unknown} */
function all() {
  /** @type {Incident[] | undefined} */
  const known = value(LIST);
  if (!known) return loading(LIST);
  if (known.length === 0) return el("p", null, "No incidents so far. Haven opens one when a host stops responding, and records what it does about it.");
  return list("Incidents, newest first", known, (incident) => incident.id, [
    { head: "Incident", cell: (incident) => link("incidents/" + incident.id, incident.summary.title) },
    { head: "Status", cell: statusWord, sort: (incident) => severityOf(incident.summary).rank },
    { head: "Started", cell: (incident) => name(when(startOf(incident))), sort: startOf },
    { head: "Lasted", cell: (incident) => (incident.closed_at ? duration(lengthOf(incident) || 0) : "still open"), sort: (incident) => lengthOf(incident) ?? Number.MAX_VALUE, number: true },
    { head: "Affected VMs", cell: (incident) => incident.summary.affected },
  ], {
    address: true, noun: "incident", example: "host, VM, cause, status …",
    search: (incident) => [incident.id, incident.host, incident.cause || incident.verdict, incident.summary.title, severityOf(incident.summary).text, ...(incident.vms || []).map((vm) => vm.name)],
  });
}

/**
 * @param {string} id
 * @returns {unknown}
 */
function one(id) {
  /** @type {Incident | undefined} */
  const incident = value(detailPath(id));
  if (!incident) return loading(detailPath(id));
  const vms = incident.vms || [];
  return [
    card(incident),
    incident.chart && section("Time line", timeline(incident.chart, !incident.closed_at)),
    vms.length > 0 && section("VMs", vmTable(vms)),
    el("details", { class: "more", "data-key": "details", open: !incident.chart }, el("summary", null, "Log, fence attempts and raw evidence"), details(incident)),
  ];
}

/**
 * @param {IncidentVM[]} vms
 * @returns {HTMLElement}
 */
function vmTable(vms) {
  return list("VMs of this incident", vms, (vm) => vm.vm, [
    { head: "VM", cell: (vm) => link("vms/" + vm.vm, vm.name) },
    { head: "Host", cell: (vm) => vm.owner && link("hosts/" + vm.owner, vm.owner) },
    { head: "State", cell: (vm) => vm.state_text || (vm.awaits_proof ? "waiting until its host is confirmed off" : label(vm.status || vm.phase)) },
    ...(vms.some((vm) => vm.guest_text) ? [{ head: "Guest", cell: (/** @type {IncidentVM} */ vm) => vm.guest_text }] : []),
    ...(vms.some((vm) => vm.hold) ? [{ head: "Why it waits", cell: (/** @type {IncidentVM} */ vm) => vm.hold_text || vm.hold?.detail }] : []),
  ], { noun: "VM", pageSize: 25 });
}

/**
 * @param {Incident} incident
 * @returns {unknown[]}
 */
function details(incident) {
  const { attempts = [], dropped = 0, recording } = incident;
  const after = (/** @type {string | undefined} */ time) => time && name("+" + duration(Math.max(0, Math.round((Date.parse(time) - startOf(incident)) / 1000) * 1000)));
  const placed = (incident.vms || []).filter((vm) => vm.explanation);
  return [
    facts(["Waiting because", incident.hold_text || incident.hold?.detail], ["Proof", incident.proof_text || incident.proof?.detail], ["Partial proof", incident.partial_proof_text],
      ["Outcome", incident.outcome_text || incident.outcome], ["On the host", incident.response_text || incident.response], ["Incident ID", incident.id], ["Boot ID", incident.boot],
      ["Recording", recording && [`${recording.path} on ${recording.host}. To replay it: `, el("code", null, `haven replay ${incident.id}`)]]),
    section("Log", dropped > 0 && el("p", { class: "dim" }, `${plural(dropped, "line")} from the middle of the log ${dropped === 1 ? "was" : "were"} dropped.`),
      table("Log of this incident", ["Time", "Step", "Event", "Recorded by"], (incident.timeline || []).map((entry, i) => ({
        key: "t" + i, sort: { 0: i },
        cells: [after(entry.at), stateWord(entry.step), [entry.what_text || entry.what, entry.evidence && observations(entry.evidence, "e" + i)], entry.by && name(entry.by)],
      })), { noun: "line" })),
    attempts.length > 0 && section("Fence attempts", table("Fence attempts of this incident", ["Attempt", "Action", "From", "Started", "Ended", "Result"], attempts.map((a) => ({
      key: "a" + a.n, sort: { 3: a.n, 4: a.n },
      cells: [a.n, a.action, a.by && name(a.by), after(a.begun_at), after(a.ended_at), a.detail_text || [a.proved && "Confirmed off. ", a.nothing_sent && "No power command was sent. ", a.detail]],
    })), { noun: "attempt" })),
    placed.length > 0 && section("Placement", table("Why each VM went where it did", ["VM", "Reason"], placed.map((vm) => ({ key: vm.vm, cells: [vm.name, vm.explanation_text || vm.explanation] })), { noun: "VM" })),
  ];
}
