// Slow read-only requests that run when asked for, unlike the paths that a view follows.

import { act } from "./api.js";

/**
 * @template T
 * @typedef {object} Job
 * @property {boolean} running
 * @property {T} [result] of the latest run, unless that failed
 * @property {string} [error]
 * @property {number} [at] when the latest run ended
 */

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
    Object.assign(job, { result: await act(path, undefined, "GET"), error: undefined });
  } catch (error) {
    Object.assign(job, { result: undefined, error: /** @type {Error} */ (error).message });
  }
  Object.assign(job, { running: false, at: Date.now() });
  dispatchEvent(new Event("redraw"));
}
