// The findings of "haven doctor", with their fixes.

import { el, name, section, word } from "./dom.js";
import { hostNames } from "./format.js";
import { lastRun, start, whyPast } from "./job.js";
import { table } from "./table.js";
import { plural } from "./words.js";

/** @typedef {{weight: "fail" | "warn" | "ok", check: string, hosts?: string[], found: string, why?: string, do?: string}} Finding */

const PATH = "/v1/doctor";

/** @type {import("./job.js").Job<{findings: Finding[]}>} */
const job = { running: false };

/**
 * @param {Finding[]} findings
 * @returns {unknown[]}
 */
function report(findings) {
  const problems = findings.filter((f) => f.weight !== "ok");
  const passed = findings.filter((f) => f.weight === "ok");
  const failed = problems.filter((f) => f.weight === "fail").length;
  const counts = [failed > 0 && plural(failed, "problem"), problems.length > failed && plural(problems.length - failed, "warning")].filter(Boolean).join(" and ");
  return [
    el("p", { class: "note verdict " + (failed ? "bad" : counts ? "warn" : "good"), role: "status", "data-key": "counts" }, counts ? `The checks found ${counts}.` : "All checks passed."),
    problems.length > 0 && table("Findings and their fixes", ["Result", "Where", "Finding", "Fix"], problems.map((f, i) => ({
      key: "f" + i,
      cells: [f.weight === "fail" ? word("problem", "bad") : word("warning", "warn"), name(hostNames(f.hosts)), [f.found, el("div", { class: "hint" }, f.why)], f.do],
    })), { noun: "finding" }),
    passed.length > 0 && el("details", { class: "more", "data-key": "passed" }, el("summary", null, `${plural(passed.length, "check")} passed`),
      table("Checks that passed", ["Check", "Where", "Result"], passed.map((f, i) => ({ key: "p" + i, cells: [f.check, name(hostNames(f.hosts)), f.found] })), { noun: "check" })),
  ];
}

/**
 * The checks ask every host, so they run when the section is first shown and then on request.
 * @returns {HTMLElement}
 */
export function doctorSection() {
  if (!job.at) start(job, PATH);
  return section("Setup checks",
    el("div", { class: "toolbar", "data-key": "run" },
      el("button", { type: "button", id: "doctor-run", "aria-disabled": job.running && "true" }, "Run the checks again"),
      el("span", { class: "dim" }, job.running ? "Checking all hosts …" : ["Same as ", el("code", null, "haven doctor"), ". ", lastRun(job)])),
    job.error && el("p", { class: "note bad", role: "alert", "data-key": "error" }, `The checks could not run: ${job.error}`),
    job.result && el("div", { class: whyPast(job) ? "past" : null, "data-key": "findings" }, report(job.result.findings || [])));
}

document.addEventListener("click", (event) => {
  if (!(event.target instanceof Element) || event.target.id !== "doctor-run") return;
  start(job, PATH);
  dispatchEvent(new Event("redraw"));
});
