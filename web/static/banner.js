// @ts-check
// The next step, with its button: at the top of every page, and under each problem on the overview.

import { NO_ADVICE, isSilent } from "./contact.js";
import { el, link } from "./dom.js";
import { orRun, withButton } from "./format.js";
import { stepButton } from "./required.js";

/**
 * @typedef {object} Summary
 * @property {string} severity ok, working, warning or critical
 * @property {string} title
 * @property {string} happened
 * @property {string} [affected]
 * @property {string} next ends with a colon if there is a command
 * @property {string} [command]
 * @property {string} [step] what the command does, if a button may do the same
 * @property {string} [host]
 * @property {string} [incident]
 */

/**
 * @typedef {object} Status
 * @property {boolean} healthy
 * @property {boolean} armed
 * @property {Summary[]} [summaries] most urgent first
 * @property {string} [planned_work]
 * @property {string} [rebalance]
 * @property {boolean} [no_notifications]
 * @property {number} [summaries_omitted]
 * @property {import("./required.js").ActionRequired[]} [action_required]
 * @property {import("./readiness.js").Readiness} [readiness]
 */

/** @type {Object<string, string>} */
export const SEVERITY_TONES = { ok: "good", working: "busy", warning: "warn", critical: "bad" };

/** @type {(status: Status) => Summary[]} */
export const summariesOf = (status) => status.summaries || [];

/** @type {(status: Status) => Summary | undefined} the problem that the top of the page is about */
export const firstProblem = (status) => (status.healthy ? undefined : summariesOf(status).find((summary) => summary.severity !== "ok"));

/**
 * @param {Summary} summary
 * @param {Status} status
 * @returns {unknown[]} the step with its button, or else with its command
 */
function step(summary, status) {
  const { command } = summary;
  if (isSilent()) return ["Next step: ", NO_ADVICE];
  if (!command) return [summary.next];
  const action = status.action_required?.find((a) => a.command === command);
  const button = summary.step && stepButton(action || summary);
  return button ? [withButton(summary.next), " ", button, " ", orRun(command)] : [summary.next, " ", el("code", null, command)];
}

/**
 * @param {Summary} summary
 * @param {Status} status
 * @param {boolean} withStep
 * @returns {unknown[]}
 */
export const paragraphs = (summary, status, withStep) => [
  el("p", null, summary.happened), summary.affected && el("p", null, summary.affected),
  withStep && summary.next && el("p", { class: "step" }, step(summary, status)),
];

/**
 * @param {Status} status
 * @returns {unknown[] | undefined} the line under the cluster's state, if something is wrong
 */
export function nextStep(status) {
  const label = el("b", null, "Next step: ");
  const problem = firstProblem(status);
  if (problem) return [label, step(problem, status)];
  const fix = status.readiness?.problems?.find((p) => p.level === "blocking" && p.fix)?.fix;
  return fix && !status.healthy ? [label, fix, " ", link("readiness", "Show all problems")] : undefined;
}

/**
 * @param {Status} status
 * @param {string} view the one that is shown, which needs no line about itself
 * @returns {unknown[]} a line each for a roll or shutdown, and for rebalancing
 */
export const plannedWork = ({ planned_work: work, rebalance }, view) => [
  work && view !== "roll" && el("p", null, work, " ", /\broll\b/i.test(work) && link("roll", "Show the roll")),
  rebalance && view !== "rebalance" && el("p", null, rebalance, " ", link("rebalance", "Show the migrations")),
];
