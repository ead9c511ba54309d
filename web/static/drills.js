// Drills: a host's failure is played through, without touching the host.

import { button } from "./actions.js";
import { value } from "./api.js";
import { dim, el, link, name, part, section, word } from "./dom.js";
import { addressOf, jobs } from "./drill-jobs.js";
import { duration, loading, stateWord } from "./format.js";
import { ageOf, lastRun, whyPast } from "./job.js";
import { outcomeTone, outcomeWord } from "./outcome.js";
import { may } from "./session.js";
import { list, table } from "./table.js";
import { age, plural } from "./words.js";

/**
 * @typedef {object} DrillVM
 * @property {string} vm
 * @property {string} name
 * @property {string} [to]
 * @property {string} [recovered_by]
 * @property {number} [runs_ms]
 * @property {boolean} [uncertain]
 * @property {boolean} [unprotected]
 * @property {string} [hold]
 * @property {string} [text]
 * @property {string[]} [notes]
 */

/**
 * @typedef {object} Walk
 * @property {string} cause
 * @property {string} [title]
 * @property {string} [summary]
 * @property {string} [outcome]
 * @property {string} [fix]
 * @property {{after_ms: number, what: string, text?: string}[]} steps
 * @property {DrillVM[]} vms
 */

/**
 * @typedef {object} Drill
 * @property {{what: string, of?: string, ok: boolean, answer: string, took_ms: number}[]} asked
 * @property {Walk[]} walks
 * @property {{sentence: string, advice?: string}[]} [locks]
 */

/** @typedef {{host: string, role: string, verdict: string, vms: number, proof?: object}} Host */

/** @type {(vm: DrillVM) => unknown} where the VM would restart, or else why not */
function destination(vm) {
  if (vm.to) return vm.to;
  if (vm.recovered_by) return `a host chosen by ${vm.recovered_by}`;
  return [vm.uncertain ? word("not certain", "warn") : word("not restarted", vm.unprotected ? "none" : "bad"), " ", vm.text || vm.hold];
}

/**
 * @param {Walk} walk
 * @returns {HTMLElement}
 */
function walkCard(walk) {
  const title = walk.title || walk.cause;
  const vms = walk.vms || [];
  return el("article", { class: "incident " + outcomeTone(walk.outcome), "aria-label": title, "data-key": walk.cause },
    el("h4", null, title),
    el("p", { class: "lead" }, word(walk.summary, outcomeTone(walk.outcome))),
    walk.fix && el("p", { "data-key": "fix" }, walk.fix),
    vms.length > 0 && table(`VMs: ${title}`, ["VM", "Restarts on", "#Down for"], vms.map((vm) => ({
      key: vm.vm, sort: { 2: vm.runs_ms },
      cells: [link("vms/" + vm.vm, vm.name),
        [destination(vm), (vm.notes || []).map((text) => el("div", { class: "hint" }, text))],
        vm.runs_ms ? duration(vm.runs_ms) : ""],
    })), { noun: "VM", pageSize: 10 }),
    el("details", { "data-key": "steps" }, el("summary", null, "Step by step"),
      el("ol", { class: "drill-steps" }, (walk.steps || []).map((step) => el("li", null, el("span", { class: "dim" }, "+" + duration(Math.round(step.after_ms / 1000) * 1000)), el("span", null, step.text || step.what))))));
}

/**
 * @param {Drill} drill
 * @returns {unknown[]}
 */
function outcome({ walks, asked, locks = [] }) {
  const failed = asked.filter((probe) => !probe.ok);
  /** @type {(caption: string, probes: Drill["asked"]) => HTMLElement} */
  const checks = (caption, probes) => table(caption, ["Check", "Result", "Answer", "#Took"], probes.map((probe, i) => ({
    key: "p" + i, sort: { 3: probe.took_ms },
    cells: [name([probe.what, probe.of].filter(Boolean).join(" ")), probe.ok ? word("passed", "good") : word("failed", "bad"), probe.answer, age(probe.took_ms)],
  })), { noun: "check" });
  return [
    el("div", { class: "side-by-side", "data-key": "walks" }, walks.map(walkCard)),
    locks.map((lock) => el("p", { class: "note" }, lock.sentence, " ", lock.advice)),
    failed.length > 0 && checks("Checks that failed", failed),
    el("details", { class: "more", "data-key": "checks" }, el("summary", null, `What was tested (${plural(asked.length, "check")})`), checks("Checks of the drill", asked)),
  ];
}

/**
 * @param {string} host
 * @returns {HTMLElement | false}
 */
function result(host) {
  const job = jobs.get(host);
  if (!job) return false;
  const status = job.running ? "Running the drill. This takes up to 15 s …" : job.error ? `The drill did not run: ${job.error}` : "Times are estimates.";
  return part("result", `Drill of ${host}`,
    el("p", { id: "drill", class: job.error && !job.running ? "note bad" : "dim" },
      !job.running && job.result && el("span", { "data-key": "age" }, lastRun(job) + " "), el("span", { role: "status", "data-key": "status" }, status)),
    !job.running && job.result && el("div", { class: whyPast(job) ? "past" : null, "data-key": "outcome" }, outcome(job.result)));
}

/**
 * @param {Host} host
 * @returns {unknown}
 */
function latest({ host }) {
  const job = jobs.get(host);
  if (!job) return "";
  if (job.running) return word("running", "busy");
  const outcomes = job.result?.walks.map((walk) => el("div", null, outcomeWord(walk.outcome), " ", dim(`(${walk.title || walk.cause})`)));
  return [el("div", { class: whyPast(job) ? "past" : null }, outcomes || word("did not run", "warn")), el("div", null, link(addressOf(host), ageOf(job)), " ", dim(whyPast(job)))];
}

export const drills = {
  title: "Drills",
  needs: () => ["/v1/hosts"],
  /** @type {(thing: string, query: URLSearchParams) => unknown} */
  render: (_, query) => {
    /** @type {Host[] | undefined} */
    const hosts = value("/v1/hosts");
    if (!hosts) return loading("/v1/hosts");
    return [
      el("p", { class: "intro" }, "A drill tests what a failover needs, such as the host's BMC, the stores and free memory, and shows what would happen. It sends no power command and touches no VM."),
      !may("operator") && el("p", { class: "note" }, "Running a drill needs the operator role."),
      result(query.get("host") || ""),
      section("Hosts", list("Hosts to drill", hosts.filter((h) => h.role !== "witness"), (h) => h.host, [
        { head: "Host", cell: (h) => link("hosts/" + h.host, h.host) },
        { head: "State", cell: (h) => stateWord(h.verdict) },
        { head: "Protected VMs", cell: (h) => h.vms, number: true },
        { head: "Result", cell: latest },
        ...(may("operator") ? [{ head: "Drill", cell: (/** @type {Host} */ h) => !h.proof && button("drill", { host: h.host }) }] : []),
      ], { noun: "host", pageSize: 25 })),
    ];
  },
};
