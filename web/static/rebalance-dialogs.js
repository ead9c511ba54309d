// The dialogs that start and stop a rebalance.

import { act, value } from "./api.js";
import { ask } from "./dialog.js";
import { plural } from "./words.js";

/** @typedef {import("./rebalance.js").Rebalance} Rebalance */

export const REBALANCE = "/v1/rebalance";
const REASON = { name: "reason", label: "Reason (optional)" };

export function askToRebalance() {
  const { plan, moves = [] } = /** @type {Rebalance} */ (value(REBALANCE));
  ask({
    title: `Start ${plural(moves.length, "live migration")}?`, submit: "Rebalance", fields: [REASON],
    says: ["The VMs migrate one at a time, and keep running. If the proposal has changed meanwhile, nothing is moved."],
    send: (/** @type {{reason: string}} */ v) => act(REBALANCE, { plan, reason: v.reason }), done: "Rebalancing has started.",
  });
}

export function askToStopRebalancing() {
  ask({
    title: "Stop rebalancing?", submit: "Stop", fields: [REASON], says: ["No further migration starts. VMs that have moved stay where they are."],
    send: (/** @type {{reason: string}} */ v) => act(REBALANCE + "/cancel", { reason: v.reason }), done: "Rebalancing is stopped.",
  });
}
