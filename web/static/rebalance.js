// Rebalancing: the migrations that Haven proposes, and the progress of the latest run.

import { button } from "./actions.js";
import { value } from "./api.js";
import { el, link, part, section, word } from "./dom.js";
import { fromMaster, migrationProgress } from "./format.js";
import { vmPath } from "./policy.js";
import { REBALANCE } from "./rebalance-dialogs.js";
import { table } from "./table.js";
import { memory, plural, when } from "./words.js";

/** @typedef {{vm: string, name: string, memory_mib: number, from: string, to: string, why: string}} Move */
/** @typedef {{state: string, by?: string, begun_at: string, ended_at?: string, moves: Move[], done: number, detail?: string}} Run */
/** @typedef {{mode: string, sentence: string, plan?: string, moves?: Move[], remaining?: string[], blocked?: string, run?: Run}} Rebalance */

const HEADS = ["VM", "#Memory", "From", "To", "Why"];

export const rebalance = {
  title: "Rebalance",
  needs: () => {
    const run = value(REBALANCE)?.run;
    const moving = run?.state === "running" && run.moves[run.done];
    return moving ? [REBALANCE, vmPath(moving.vm)] : [REBALANCE];
  },
  render: () => fromMaster(REBALANCE, view),
};

/** @param {Rebalance} r */
function view(r) {
  const { moves = [], remaining = [] } = r;
  const running = r.run?.state === "running";
  return [
    el("p", { class: "lead" }, el("span", { class: "word " + (running ? "busy" : r.blocked || moves.length + remaining.length > 0 ? "warn" : "good") }), r.sentence),
    el("p", { class: "dim" }, "Haven looks for live migrations that make every host failure survivable, repair placement rules, or relieve an overloaded host. ",
      "Last, it spreads the VMs evenly over the hosts. ",
      r.mode === "auto" ? "It starts them by itself." : "It starts them only on request."),
    el("div", { class: "buttons" }, running ? button("rebalance-cancel") : moves.length > 0 && button("rebalance")),
    moves.length > 0 && section("Proposal", table("Proposed migrations", HEADS, moves.map((move, i) => row(move, i)), { noun: "migration" })),
    remaining.length > 0 && section("Problems that remain", el("ul", null, remaining.map((text) => el("li", null, text)))),
    r.run && runSection(r.run),
  ];
}

/**
 * @param {Move} move
 * @param {number} i
 * @param {unknown[]} more further cells
 */
const row = (move, i, ...more) => ({
  key: `${i} ${move.vm}`, sort: { 1: move.memory_mib },
  cells: [link("vms/" + move.vm, move.name), memory(move.memory_mib), link("hosts/" + move.from, move.from), link("hosts/" + move.to, move.to), move.why, ...more],
});

/** @param {Run} run */
const runSection = (run) => part("run", run.state === "running" ? "Progress" : "Latest run",
  el("p", null, `Started ${when(run.begun_at)} by ${run.by || "Haven"}. ${run.done} of ${plural(run.moves.length, "migration")} done.`),
  run.detail && el("p", { class: "note warn" }, `Stopped: ${run.detail}`),
  table("Migrations of the latest run", [...HEADS, "State"], run.moves.map((move, i) => row(move, i, progress(run, i))), { noun: "migration" }));

/** @type {(run: Run, i: number) => HTMLElement} */
function progress(run, i) {
  if (i < run.done) return word("migrated", "good");
  if (run.state !== "running") return word("stopped", "none");
  const migration = i === run.done && value(vmPath(run.moves[i].vm))?.migration;
  return migration && !migration.result ? word(`migrating, ${migrationProgress(migration)}`, "busy") : word("waiting", "none");
}
