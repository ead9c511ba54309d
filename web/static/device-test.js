// @ts-check
// The result of a fence device's test.

import { dim, word } from "./dom.js";

/**
 * As in "haven fence test" and in readiness, a device passes only if it answers and is trusted.
 *
 * @param {{failed?: string, trusted?: boolean}} device
 * @param {boolean} tested
 * @returns {HTMLElement}
 */
export function testResult(device, tested) {
  if (device.failed) return word(device.failed === "other" ? "failed" : `failed (${device.failed})`, "bad");
  if (!tested) return dim("not yet");
  return device.trusted ? word("passed", "good") : word("failed (not trusted)", "bad");
}
