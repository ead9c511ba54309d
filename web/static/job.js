// Slow read-only requests that run when asked for, unlike the paths that a view follows.

import { act, read, value } from "./api.js";
import { isSilent } from "./contact.js";
import { seconds, when } from "./words.js";

const STATUS = "/v1/status";

/** The status does not show all that a result depends on, so a result also expires. */
const CURRENT_MS = 5 * 60000;

/**
 * @template T
 * @typedef {object} Job
 * @property {boolean} running
 * @property {T} [result] of the latest run, unless that failed
 * @property {string} [error]
 * @property {number} [at] when the latest run ended
 * @property {string} [cluster] the cluster's state at that time
 */

/** @returns {string} a text that changes when the status shows other hosts, VMs or problems */
function clusterState() {
  const status = value(STATUS);
  /** @type {import("./readiness.js").Problem[]} */
  const problems = status.readiness?.problems || [];
  return JSON.stringify([status.stale, status.armed, status.hosts, status.hosts_up, status.vms, status.vms_up, problems.map((p) => [p.cause, p.level, p.hosts])]);
}

/** @type {(job: Job<unknown>) => string} how long ago the latest run ended */
export const ageOf = (job) => `${seconds(Date.now() - Number(job.at))} ago`;

/**
 * @param {Job<unknown>} job
 * @returns {string} why its result may no longer be true, or "" if it is current
 */
export function whyPast(job) {
  if (!job.result) return "";
  if (job.cluster !== clusterState()) return "The cluster has changed since.";
  return isSilent() || Date.now() - Number(job.at) > CURRENT_MS ? "It may be out of date." : "";
}

/** @type {(job: Job<unknown>) => string} when the latest run ended, and whether its result is still current */
export const lastRun = (job) => `Run ${ageOf(job)}, at ${when(job.at)}. ${whyPast(job)}`;

/**
 * start runs the request unless it is running, and redraws the page when it ends.
 * @template T
 * @param {Job<T>} job
 * @param {string} path
 */
export async function start(job, path) {
  if (job.running) return;
  job.running = true;
  try {
    const result = await act(path, undefined, "GET");
    await read(STATUS); // The page may not have seen a change that the result includes.
    Object.assign(job, { result, error: undefined, cluster: clusterState() });
  } catch (error) {
    Object.assign(job, { result: undefined, error: /** @type {Error} */ (error).message });
  }
  Object.assign(job, { running: false, at: Date.now() });
  dispatchEvent(new Event("redraw"));
}
