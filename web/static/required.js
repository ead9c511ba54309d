// What waits for an operator: which VMs, why, and the button or command that ends it.

import { button } from "./actions.js";
import { el } from "./dom.js";
import { commandWithButton } from "./format.js";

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

/** @type {Array<[RegExp, string]>} Commands that have an action. The group is the host. */
const COMMANDS = [
  [/^haven fence confirm ([^ ]+)/, "confirm-dead"], [/^haven fence off ([^ ]+)/, "power-off"],
  [/^haven fence on ([^ ]+)/, "power-on"], [/^haven fence release ([^ ]+)/, "release"],
  [/^haven fence test ([^ -][^ ]*)/, "fence-test"], [/^haven maintenance off ([^ ]+)/, "maintenance-end"], [/^haven arm\b/, "arm"],
];

/**
 * @param {string} command
 * @returns {HTMLElement | null} the button that does the same, if there is one
 */
export function commandButton(command) {
  const found = COMMANDS.find(([pattern]) => pattern.test(command));
  return found ? button(found[1], { host: found[0].exec(command)?.[1] || "" }) : null;
}

/**
 * @param {ActionRequired} a
 * @returns {HTMLElement | null}
 */
export function stepButton(a) {
  if (!BUTTONS[a.step]) return commandButton(a.command);
  return button(BUTTONS[a.step], { host: a.host || "", vm: a.vms?.[0]?.vm || "", name: a.vms?.[0]?.name || "" });
}

/**
 * @param {ActionRequired[] | undefined} list
 * @param {boolean} [buttons] false where the view has these buttons already
 * @returns {HTMLElement[]}
 */
export function actionsRequired(list, buttons = true) {
  return (list || []).map((a) => el("div", { class: "note bad required", "data-key": ["required", a.reason, a.host, a.command].join(" ") },
    el("p", null, el("b", null, "Action required. "), a.summary),
    el("p", null, a.advice, ":"),
    commandWithButton(a.command, buttons && stepButton(a))));
}
