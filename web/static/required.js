// What waits for an operator: which VMs, why, and the button or command that ends it.

import { button } from "./actions.js";
import { isOutdated } from "./contact.js";
import { el } from "./dom.js";
import { adviceWithStep } from "./format.js";

/**
 * @typedef {object} ActionRequired
 * @property {string} reason
 * @property {string} [host]
 * @property {{vm: string, name: string}[]} vms
 * @property {string} summary
 * @property {string} advice
 * @property {string} command
 * @property {string} step
 */

/** @type {Object<string, string>} The page's action for each step that has one. */
const BUTTONS = {
  "confirm-off": "confirm-dead", arm: "arm", "end-maintenance": "maintenance-end", "power-on": "power-on", "power-off": "power-off", release: "release", retry: "retry",
};

/**
 * @param {{step?: string, host?: string, vms?: {vm: string, name: string}[]}} advice an action or a summary
 * @returns {HTMLElement | null} the button that does the same as its command, if there is one
 */
export function stepButton({ step = "", host = "", vms }) {
  const vm = vms?.[0];
  if (!BUTTONS[step] || (step === "retry" && !vm)) return null;
  return button(BUTTONS[step], { host, vm: vm?.vm || "", name: vm?.name || "" });
}

/**
 * @param {ActionRequired[] | undefined} list
 * @param {boolean} [buttons] false where the view has these buttons already
 * @returns {HTMLElement[]} nothing without a master or an agent, since the entries may be out of date
 */
export function actionsRequired(list, buttons = true) {
  if (isOutdated()) return [];
  return (list || []).map((a) => el("div", { class: "note bad required", "data-key": ["required", a.reason, a.host, a.command].join(" ") },
    el("p", null, el("b", null, "Action required. "), a.summary),
    adviceWithStep(a.advice + ":", a.command, buttons && stepButton(a))));
}
