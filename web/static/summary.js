// A summary: what happened, which VMs are affected, and what to do, with the button for it.

import { NO_ADVICE, isSilent } from "./contact.js";
import { el } from "./dom.js";
import { adviceWithStep } from "./format.js";
import { actionsRequired, stepButton } from "./required.js";

/**
 * @typedef {object} Summary
 * @property {"ok" | "working" | "warning" | "critical"} severity
 * @property {string} title
 * @property {string} happened
 * @property {string} affected
 * @property {string} next
 * @property {string} [command]
 * @property {string} [step]
 * @property {string} [host]
 */

/** @typedef {import("./required.js").ActionRequired} ActionRequired */

const SEVERITIES = {
  critical: { tone: "bad", text: "Action required", rank: 0 },
  warning: { tone: "warn", text: "Needs attention", rank: 1 },
  working: { tone: "busy", text: "In progress", rank: 2 },
  ok: { tone: "good", text: "Resolved", rank: 3 },
};

/** @type {(summary: Summary) => {tone: string, text: string, rank: number}} */
export const severityOf = (summary) => SEVERITIES[summary.severity] || SEVERITIES.warning;

/**
 * @param {Summary} summary
 * @param {ActionRequired[]} [required] entries with another command than the summary's are shown below it, except
 *   confirmations: only the summary knows whether the host shows signs of life
 * @returns {HTMLElement[]}
 */
export function sentences(summary, required = []) {
  const { command } = summary;
  const own = required.find((a) => a.command === command);
  /** @type {(name: string, className: string | null, ...content: unknown[]) => HTMLElement} */
  const line = (name, className, ...content) => el("div", { class: className, "data-key": name }, el("dt", null, name), el("dd", null, content));
  const advice = command ? adviceWithStep(summary.next, command, stepButton(own || summary)) : summary.next;
  return [
    el("dl", { class: "sentences", "data-key": "sentences" },
      line("What happened", null, summary.happened),
      summary.affected && line("Affected VMs", null, summary.affected),
      isSilent() ? line("What to do", null, NO_ADVICE) : line("What to do", summary.severity === "critical" ? "required" : null, advice)),
    ...actionsRequired(required.filter((a) => a.command !== command && a.step !== "confirm-off")),
  ];
}
