// Durations, host lists, states and commands as the views show them.

import { failure, value } from "./api.js";
import { el, word } from "./dom.js";
import { plural, tone } from "./words.js";

const NAMED_HOSTS = 5;

/** @type {Record<string, string>} API values that are not plain English. */
const LABELS = {
  "storage-lost": "storage lost", "agent-down": "agent down", dead: "down", shutoff: "shut off",
  freed: "waiting for a host", ordered: "starting", placed: "starting", moved: "migrated", waits: "waiting", begun: "started",
  confirmed: "diagnosed", proved: "confirmed off", placing: "placing VMs", restarting: "restarting VMs",
};

/** @type {(value: string) => string} */
export const label = (value) => (Object.hasOwn(LABELS, value) ? LABELS[value] : value);

/** @type {(value: string) => HTMLElement} A state, step or verdict with its tone. */
export const stateWord = (value) => word(label(value), tone(value));

/**
 * @param {number} ms
 * @returns {string} in whole units, the two largest
 */
export function duration(ms) {
  const s = Math.round(ms / 1000);
  if (s < 1) return ms > 0 ? "under 1\u00a0s" : "0\u00a0s";
  if (s >= 48 * 3600) return plural(Math.floor(s / 86400), "day");
  const parts = s < 3600 ? [[Math.floor(s / 60), "min"], [s % 60, "s"]] : [[Math.floor(s / 3600), "h"], [Math.floor(s / 60) % 60, "min"]];
  return parts.filter(([n]) => n).flat().join("\u00a0");
}

/**
 * @param {string[] | undefined} hosts
 * @returns {string} the first few names, or "cluster" for none
 */
export function hostNames(hosts = []) {
  const more = hosts.length > NAMED_HOSTS ? ` and ${hosts.length - NAMED_HOSTS} more` : "";
  return hosts.length === 0 ? "cluster" : hosts.slice(0, NAMED_HOSTS).join(", ") + more;
}

/** @type {(advice: string) => string} The agent's advice ends in "run:", which does not fit a button. */
export const withButton = (advice) => advice.replace(/\b(r|R)un:$/, (_, r) => (r === "r" ? "choose:" : "Choose:"));

/** @type {(command: string) => HTMLElement} The command that does the same as the button before it. */
export const orRun = (command) => el("span", { class: "or-run" }, "or run ", el("code", null, command));

/** @type {(advice: string, command: string, button: HTMLElement | null | false) => unknown[]} Advice with its button, or else with its command. */
export const adviceWithStep = (advice, command, button) =>
  [button ? withButton(advice) : advice, el("div", { class: "next-step" }, button ? [button, orRun(command)] : el("code", { class: "command" }, command))];

/**
 * @param {string} path
 * @returns {HTMLElement} what a view shows until the path has been read
 */
export function loading(path) {
  const error = failure(path);
  return el("p", { class: error ? "note warn" : "dim" }, error ? `Cannot load this view: ${error.message}` : "Loading …");
}

/**
 * fromMaster renders an answer that only a master of this version has. It stays during an election.
 * @template T
 * @param {string} path
 * @param {(answer: T) => unknown} render
 */
export function fromMaster(path, render) {
  const error = failure(path);
  if (!value(path)) return loading(path);
  return [error && el("p", { class: "note warn", "data-key": "old" }, `This is the last known state: ${error.message}`), render(value(path))];
}

/**
 * Says how far a migration is. Only its first pass over the memory has a known size.
 * @param {{percent?: number, pass?: number, throttle?: number}} migration
 */
export function migrationProgress({ percent = 0, pass = 0, throttle = 0 }) {
  if (throttle > 0) {
    return `pass ${pass}, the busy guest is slowed by ${throttle} %`;
  }
  return pass > 1 ? `pass ${pass}` : `${percent} %`;
}
