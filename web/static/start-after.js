// An entry of a VM's start order as text: VM/READY/TIMEOUT, as "haven vm set" writes it.

import { invalid } from "./causes.js";

/** @typedef {{vm: string, ready?: string, timeout_s?: number}} StartAfter */

const FIELD = "start_after";
const DELAY = "delay:";

/**
 * @param {string} text a number of seconds, or a time such as 90s, 5m or 1h30m
 * @returns {number} seconds
 */
function secondsOf(text) {
  const match = /^(?:(\d+)h)?(?:(\d+)m)?(?:(\d+)s)?$/.exec(/^\d+$/.test(text) ? text + "s" : text);
  if (!match || text === "") throw invalid(FIELD, `"${text}" is not a time such as 90s, 5m or 1h`);
  const [hours, minutes, seconds] = match.slice(1).map((n) => Number(n || 0));
  return hours * 3600 + minutes * 60 + seconds;
}

/** @type {(entry: StartAfter) => string} */
export const startAfterText = ({ vm, ready, timeout_s: timeout }) => [vm, ready || (timeout && "running"), timeout].filter(Boolean).join("/");

/**
 * @param {string} text
 * @returns {StartAfter}
 */
export function parseStartAfter(text) {
  const [vm, ready, timeout, ...more] = text.split("/").map((part) => part.trim());
  if (more.length > 0) throw invalid(FIELD, `"${text}" has more parts than a VM, when it is ready, and a time limit`);
  return {
    vm,
    ready: ready?.startsWith(DELAY) ? DELAY + secondsOf(ready.slice(DELAY.length)) : ready,
    timeout_s: timeout === undefined ? undefined : secondsOf(timeout),
  };
}
