// Rolling updates: the progress of the latest roll, and the plan for the next.

import { button } from "./actions.js";
import { el, facts, link, section, word } from "./dom.js";
import { duration, fromMaster } from "./format.js";
import { ROLL, commandLine, draft, planProblems } from "./roll-dialogs.js";
import { may } from "./session.js";
import { table } from "./table.js";
import { when } from "./words.js";

/**
 * @typedef {object} RollHost
 * @property {string} host
 * @property {string} state waiting, done, skipped, or its current step
 * @property {string} [state_text] what happened to it, if the roll was paused or cancelled
 * @property {string} [version]
 * @property {boolean} [maintenance]
 * @property {{name: string, to?: string, note?: string}[]} [moves]
 * @property {string[]} [risks]
 */

/**
 * @typedef {object} Roll
 * @property {string} state none, planned, running, paused, done or cancelled
 * @property {string} summary
 * @property {string} [by]
 * @property {string} [reason]
 * @property {string} [at]
 * @property {string[]} [run]
 * @property {string[]} [check]
 * @property {boolean} [reboot]
 * @property {string} [host]
 * @property {string} [since]
 * @property {string} [detail]
 * @property {RollHost[]} [hosts]
 * @property {string[]} [problems]
 * @property {import("./causes.js").Cause[]} [causes] the problems, without flags of the command line
 * @property {boolean} [confirm]
 */

/** @type {Record<string, string>} */
const STEPS = {
  prepare: "checking the cluster", drain: "moving its VMs away", run: "running the program", reboot: "rebooting", ready: "waiting until it is ready",
  check: "running the check", return: "moving VMs back", skipped: "done, with a skipped step",
};

/** @type {Record<string, string>} */
const TONES = { running: "busy", paused: "warn", done: "good", skipped: "warn", waiting: "none" };

export const roll = { title: "Rolling update", needs: () => [ROLL], render: () => fromMaster(ROLL, view) };

/** @param {Roll} r */
function view(r) {
  const paused = r.state === "paused";
  const active = paused || r.state === "running";
  if (draft.plan && !active) return planView(draft.plan);
  return [
    r.state !== "none" && el("p", { class: "lead" }, el("span", { class: "word " + (TONES[r.state] || "none") }), r.summary),
    r.detail && !r.summary.includes(r.detail) && el("p", { class: "note " + (paused ? "warn" : "") }, r.detail),
    !active && el("p", { class: "dim" }, "A roll updates one host at a time: it moves the VMs away, runs your program, reboots the host and waits until it is ready. Recovery stays armed.",
      !may("admin") && " Starting one needs the admin role."),
    el("div", { class: "buttons", "data-key": "buttons" }, r.confirm && button("roll-confirm"),
      active ? [paused ? [button("roll-resume"), button("roll-skip")] : button("roll-pause"), button("roll-cancel")] : button("roll-plan")),
    r.state !== "none" && [settingsOf(r), section("Hosts", table("Progress of each host", ["Host", "State", "Haven version"], (r.hosts || []).map((h) => ({
      key: h.host, cells: [link("hosts/" + h.host, h.host), [
        el("span", { class: "word wraps " + (TONES[h.state] || TONES[r.state] || "none") }, h.state_text || STEPS[h.state] || h.state),
        r.state === "running" && h.host === r.host && r.since && ` for ${duration(Date.now() - Date.parse(r.since))}`,
        h.maintenance && [" ", el("span", { class: "badge" }, "in maintenance")],
      ], h.version],
    })), { noun: "host" }))],
  ];
}

/** @param {Roll} r */
const settingsOf = (r) => facts(
  ["Program", r.run && el("code", null, commandLine(r.run))], ["Reboot", r.reboot ? "yes" : "no"], ["Check", r.check && el("code", null, commandLine(r.check))],
  ["Started", r.state !== "planned" && r.at && `${when(r.at)} by ${r.by}`], ["Reason", r.reason]);

/** @param {Roll} plan */
function planView(plan) {
  const { hosts = [] } = plan;
  const problems = planProblems(plan);
  return [
    el("p", { class: "lead" }, problems.length > 0 ? word("This roll cannot start.", "bad") : "This is the plan. Nothing has changed yet."),
    problems.map((text) => el("p", { class: "note bad" }, text)),
    plan.detail && el("p", { "data-key": "migrations" }, plan.detail),
    el("div", { class: "buttons", "data-key": "buttons" }, problems.length === 0 && button("roll-start"), button("roll-edit"), button("roll-discard")),
    settingsOf(plan),
    section("Hosts, in order", table("Plan for each host", ["Host", "Its VMs", "If another host fails meanwhile"], hosts.map((h) => ({
      key: h.host, cells: [link("hosts/" + h.host, h.host),
        h.moves?.map((m) => el("div", null, m.name, m.to && " migrates to another host and back", m.note && `: ${m.note}`)) || "none",
        h.risks?.map((text) => el("div", { class: "warn" }, text)) || "No risk found"],
    })), { noun: "host" })),
  ];
}
