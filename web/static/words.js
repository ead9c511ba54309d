// How numbers, times and the API's own words are written.

export const plural = (n, noun) => `${n} ${noun}${n === 1 ? "" : "s"}`;

// age writes a duration of so many milliseconds, which no line break parts.
export function age(ms) {
  if (ms === undefined || ms === null) return "";
  if (ms < 950) return `${Math.round(ms)}\u00a0ms`;
  if (ms < 9950) return `${(ms / 1000).toFixed(1)}\u00a0s`;
  if (ms < 60000) return `${Math.round(ms / 1000)}\u00a0s`;
  if (ms < 3600000) return `${Math.floor(ms / 60000)}\u00a0min\u00a0${Math.floor(ms / 1000) % 60}\u00a0s`;
  if (ms < 48 * 3600000) return `${Math.floor(ms / 3600000)}\u00a0h\u00a0${Math.floor(ms / 60000) % 60}\u00a0min`;
  return `${Math.floor(ms / 86400000)}\u00a0days`;
}

// seconds writes an age that is counted up while somebody looks: at least 1 s, in whole ones.
export const seconds = (ms) => (ms < 10000 ? `${Math.max(1, Math.floor(ms / 1000))} s` : age(ms));

export const clock = (time) => new Date(time).toLocaleTimeString([], { hour12: false });

// when writes a time, with its day unless that is today.
export function when(time) {
  const at = new Date(time);
  if (at.toDateString() === new Date().toDateString()) return clock(at);
  const two = (n) => String(n).padStart(2, "0");
  return `${at.getFullYear()}-${two(at.getMonth() + 1)}-${two(at.getDate())} ${clock(at)}`;
}

export function memory(mib) {
  if (mib === undefined || mib === null) return "";
  return mib >= 10240 ? `${Math.round(mib / 1024)} GiB` : mib >= 1024 ? `${(mib / 1024).toFixed(1)} GiB` : `${mib} MiB`;
}

// TONES say how good a word is. Each tone has a shape of its own besides its colour.
const TONES = {
  good: "healthy alive on running owned yes started done moved plan armed recovered resumed",
  busy: "suspect suspected confirmed fencing proved placing restarting ordered migrating incoming stopping freed placed begun recovering waiting",
  warn: "silent stale storage-lost isolated partitioned agent-down unreachable paused held failed-test disarmed waits left",
  bad: "dead failed off crashed shutoff no lost refused no-plan abandoned",
};
const toneOf = new Map(Object.entries(TONES).flatMap(([tone, words]) => words.split(" ").map((word) => [word, tone])));

export const tone = (word) => toneOf.get(word) || "none";

/**
 * @typedef {object} Guest whether the guest of a VM works
 * @property {string} state working, not-working or unknown
 * @property {string} [reason]
 * @property {string} [label] the reason in a few words
 * @property {string} [detail]
 * @property {string} [fix] a command for the VM's host
 * @property {string} [response] what Haven does about it
 */

/**
 * @param {{guest?: Guest, storage_problem?: string, network_problem?: string}} vm
 * @returns {string} a few words for why a VM does not work, or nothing
 */
export function faultOf(vm) {
  if (vm.guest?.state === "not-working") return vm.guest.label || "not working";
  // A master of the former version sets only these.
  if (vm.storage_problem) return "storage fault";
  return vm.network_problem ? "network down" : "";
}
