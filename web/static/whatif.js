// @ts-check
// What would happen if one host failed now.

import { failure, read, value } from "./api.js";
import { isOutdated } from "./contact.js";
import { el, link } from "./dom.js";
import { mapAddress } from "./map-model.js";
import { NO_FORECAST, outcomeWord } from "./outcome.js";
import { age, plural } from "./words.js";

/**
 * @typedef {object} Placement
 * @property {string} vm
 * @property {string} name
 * @property {number} [memory_mib]
 * @property {string} [to]
 * @property {string} [recovered_by] the cloud manager that would choose its host
 * @property {number} [runs_ms]
 * @property {boolean} [uncertain] set if it is not known whether it would restart
 * @property {string} [why] why it would not restart, or might not
 * @property {string[]} [notes]
 */

/**
 * @typedef {object} Case
 * @property {string} cause
 * @property {string} title
 * @property {string} outcome recovers, unknown, partial, blocked or nothing-to-do
 * @property {string} summary
 * @property {string} [proof_text]
 * @property {number} [proved_ms]
 * @property {number} [total_ms]
 * @property {string} [fix]
 * @property {Placement[]} [vms]
 */

/** @typedef {{summary: string, cases: Case[], election_ms?: number, locks?: {sentence: string, advice?: string}[]}} WhatIf */

/** The answer is costly, so it is not polled with the map: it is read again this often, or when the cluster changes. */
const FRESH_MS = 30000;
/** A master that is busy is asked again this soon. */
const RETRY_MS = 4000;

const asked = { state: "", at: 0, busy: false };

/** @type {(host: string) => string} */
const pathOf = (host) => `/v1/hosts/${encodeURIComponent(host)}/what-if`;

/**
 * @param {string} host
 * @param {import("./map-model.js").ClusterMap} map
 * @returns {WhatIf | undefined} the latest answer; the page is redrawn when a newer one arrives
 */
export function whatIf(host, map) {
  if (isOutdated()) return undefined;
  const status = value("/v1/status");
  const state = JSON.stringify([host, status.armed, status.readiness?.summary, map.hosts.map((h) => [h.state, h.maintenance, h.no_new_vms, h.vms?.length])]);
  const keep = failure(pathOf(host))?.status === 503 ? RETRY_MS : FRESH_MS;
  if (!asked.busy && (state !== asked.state || Date.now() - asked.at > keep)) {
    Object.assign(asked, { state, at: Date.now(), busy: true });
    read(pathOf(host)).then(() => {
      asked.busy = false;
      dispatchEvent(new Event("redraw"));
    });
  }
  return failure(pathOf(host)) ? undefined : value(pathOf(host));
}

/** @type {(answer: WhatIf, query: URLSearchParams) => Case} */
export const chosenCase = (answer, query) => answer.cases.find((c) => c.cause === query.get("case")) || answer.cases[0];

/** @type {(ms: number) => string} an estimate, in whole seconds */
const about = (ms) => (ms < 60000 ? `${Math.max(1, Math.round(ms / 1000))}\u00a0s` : age(ms));

/**
 * @param {string} host
 * @param {WhatIf | undefined} answer
 * @param {URLSearchParams} query
 * @returns {HTMLElement}
 */
export function whatIfSection(host, answer, query) {
  const error = failure(pathOf(host));
  const chosen = answer && chosenCase(answer, query);
  return el("div", { id: "what-if", "data-key": "what-if" }, el("h4", null, `What if ${host} failed now?`),
    !chosen ? el("p", { class: "dim" }, isOutdated() ? NO_FORECAST : error ? `Haven cannot tell: ${error.message}` : "Loading …") : [
      el("ul", { class: "cases", "aria-label": "Kinds of failure" }, answer.cases.map((c) => el("li", { "data-key": c.cause },
        el("a", { href: mapAddress(query, { case: c.cause }), "aria-current": c === chosen && "true" }, el("span", null, c.title), " ", outcomeWord(c.outcome))))),
      caseDetails(chosen, answer),
    ]);
}

/**
 * @param {Case} c
 * @param {WhatIf} answer
 * @returns {unknown[]}
 */
function caseDetails(c, answer) {
  const restart = (c.vms || []).filter((vm) => vm.to || vm.recovered_by);
  const uncertain = (c.vms || []).filter((vm) => vm.uncertain);
  const stay = (c.vms || []).filter((vm) => !restart.includes(vm) && !vm.uncertain);
  const times = [
    answer.election_ms && `A new master is elected after about ${about(answer.election_ms)}.`,
    c.proved_ms && `Haven has the proof after about ${about(c.proved_ms)}.`,
    c.total_ms && restart.length > 0 && `The last VM runs after about ${about(c.total_ms)}.`,
    ...(answer.locks || []).flatMap((lock) => [lock.sentence, lock.advice]),
  ].filter(Boolean).join(" ");
  return [
    el("p", { class: "verdict", role: "status" }, c.summary),
    el("dl", null, [["Proof", c.proof_text], ["Time", times], ["Fix", c.fix]].filter(([, text]) => text)
      .map(([name, text]) => el("div", { "data-key": name }, el("dt", null, name), el("dd", null, text)))),
    vmList("stay", `${plural(stay.length, "VM")} would stay down`, stay, (vm) => el("span", { class: "why" }, vm.why)),
    vmList("uncertain", `${plural(uncertain.length, "VM")} may stay down`, uncertain, (vm) => el("span", { class: "why" }, vm.why)),
    vmList("restart", `${plural(restart.length, "VM")} would restart`, restart, (vm) => [
      el("span", null, vm.to ? ["on ", el("b", null, vm.to)] : `by ${vm.recovered_by}`, vm.runs_ms && el("span", { class: "dim" }, ` after ${about(vm.runs_ms)}`)),
      vm.notes && el("span", { class: "why" }, vm.notes.join(" ")),
    ]),
  ];
}

/**
 * @template {{vm: string, name: string}} T
 * @param {string} key
 * @param {string} title
 * @param {T[]} vms
 * @param {(vm: T) => unknown} more what follows a VM's name
 * @returns {HTMLElement | false}
 */
export function vmList(key, title, vms, more) {
  return vms.length > 0 && el("div", { "data-key": key }, el("h4", null, title),
    el("ul", { class: "vm-list", "aria-label": title }, vms.map((vm) => el("li", { "data-key": vm.vm }, link("vms/" + encodeURIComponent(vm.vm), vm.name), " ", more(vm)))));
}
