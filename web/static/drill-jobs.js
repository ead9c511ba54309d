// Starts drills, and keeps their results for the page that shows them.

import { start } from "./job.js";

/** @typedef {import("./drills.js").Drill} Drill */

/** @type {Map<string, import("./job.js").Job<Drill>>} The drills run from this page, by host. */
export const jobs = new Map();

/** @type {(host: string) => string} */
export const addressOf = (host) => "drills?host=" + encodeURIComponent(host);

/**
 * runDrill starts a drill and opens its result.
 * @param {string} host
 */
export function runDrill(host) {
  const job = jobs.get(host) || { running: false };
  jobs.set(host, job);
  start(job, "/v1/drill?fail=" + encodeURIComponent(host));
  location.hash = "#/" + addressOf(host);
  dispatchEvent(new Event("redraw"));
  document.querySelector("#drill")?.scrollIntoView({ block: "nearest" });
}
