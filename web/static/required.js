// What waits for an operator: which VMs, why, and the button or command that ends it.

import { button } from "./actions.js";
import { el } from "./dom.js";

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
export const BUTTONS = { "confirm-off": "confirm-dead", arm: "arm", "end-maintenance": "maintenance-end", "power-on": "power-on", retry: "retry" };

/**
 * @param {ActionRequired[] | undefined} list
 * @param {boolean} [buttons] false where the view has these buttons already
 * @returns {HTMLElement[]}
 */
export function actionsRequired(list, buttons = true) {
  return (list || []).map((a) => el("div", { class: "note bad required", "data-key": ["required", a.reason, a.host, a.command].join(" ") },
    el("p", null, el("b", null, "Action required. "), a.summary),
    el("p", null, a.advice, ": ", el("code", null, a.command)),
    buttons && BUTTONS[a.step] && el("div", { class: "buttons" }, button(BUTTONS[a.step], { host: a.host || "", vm: a.vms[0].vm }))));
}
