// @ts-check
// Whether what the page shows is the present state, and what the page says when it is not.

import { failure, knownAt, live, value, waited } from "./api.js";
import { isDemo } from "./demo.js";
import { el } from "./dom.js";
import { clock, seconds } from "./words.js";

const STATUS = "/v1/status";
/** An agent needs 2 s to find that its master is silent, and 2 s more if it asks that master about a token. */
const SILENT_MS = 5000;
const OLD_MS = 12000;

/**
 * @typedef {object} Status
 * @property {string} self
 * @property {boolean} [stale]
 * @property {{host: string, url: string}[]} [other_dashboards]
 */

/** @type {() => boolean} whether the agent fails to give the status, or hangs */
export const isSilent = () => Boolean(failure(STATUS)) || waited(STATUS) > SILENT_MS;

/** @type {() => boolean} whether the page can show only what was known earlier */
export const isOutdated = () => isSilent() || Boolean(value(STATUS)?.stale);

/** Takes the place of advice while the agent is silent. Following old advice, such as confirming a host off, can do harm. */
export const NO_ADVICE = "Not known until this page has contact again.";

/**
 * @param {Status | undefined} last the last status, if there was one
 * @param {Error & {status?: number} | undefined} error has a status if the agent has answered
 * @returns {unknown[]} the headline while the agent is silent
 */
export function silentHeadline(last, error) {
  const host = isDemo ? "The demo" : last?.self || "This host";
  if (error?.status) return [el("b", null, `${host} cannot report the state of the cluster:`), " ", error.message];
  return [el("b", null, `${host} does not answer.`), " The state of the cluster is unknown."];
}

/** @type {() => unknown[]} the next step if the agent cannot check a token, which may need a master */
export const loginAdvice = () => [el("b", null, "Next step: "), "Run ", el("code", null, "haven dashboard"), " as root on this host, and open the link that it prints. That needs no master."];

/**
 * @param {Status | undefined} last
 * @param {string} view the address of the present view, from its "#" on
 * @returns {unknown[] | false} the next step while the agent is silent
 */
export function otherHosts(last, view) {
  const others = last?.other_dashboards || [];
  return !isDemo && others.length > 0 && [el("b", null, "Next step: "), "Open the dashboard of ",
    others.map(({ host, url }, i) => [i > 0 && (i === others.length - 1 ? " or " : ", "), el("a", { href: url + view, "data-key": host }, host)]),
    ". Each host has its own login."];
}

/**
 * What changes each second is outside the part that is read aloud.
 * @param {string[]} paths what the present view shows
 * @param {number} since when that view was opened; its answers may be old for a moment
 * @returns {HTMLElement | false} the strip that says how old the page is, unless it is up to date
 */
export function ageNote(paths, since) {
  const known = knownAt(isSilent() ? paths.filter(value) : paths);
  const age = known > 0 && Number.isFinite(known) && `What you see is ${seconds(Date.now() - known)} old.`;
  const old = Date.now() - Math.max(known, since) > OLD_MS && !document.hidden && age;
  /** @type {(said: string, more: string | false) => HTMLElement} */
  const note = (said, more) => el("p", { class: "note warn" }, el("span", { role: "alert", "data-key": "said" }, said), " ", el("b", { "data-key": "age" }, more));
  /** @type {Status | undefined} */
  const status = value(STATUS);
  if (isSilent()) return note(status ? "This is the last known state. The page keeps trying to reconnect." : "The page keeps trying.", age);
  if (status?.stale) return note(`This is what ${status.self} last knew. Without a master, hosts and VMs may have changed since.`, old);
  if (old) return note("This view is not being updated.", old);
  return live.state === "lost" && note(`Live updates stopped at ${clock(live.since)}. Reconnecting.`, false);
}
