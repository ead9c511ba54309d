// The rules of all VMs, as "haven rules" lists them.

import { dim, el, link, word } from "./dom.js";
import { fromMaster } from "./format.js";
import { fieldLabel } from "./policy.js";
import { sourceText } from "./policy-labels.js";
import { list } from "./table.js";
import { plural } from "./words.js";

/**
 * @typedef {object} Rule
 * @property {string} field
 * @property {string} [group]
 * @property {{vm: string, name: string, owner?: string}[]} vms one that no host has lacks an owner
 * @property {string} value
 * @property {string[]} sources
 * @property {string} state holds, broken or idle
 * @property {string} [why]
 */

const RULES = "/v1/rules";
const NAMED_VMS = 12;

/** @type {Record<string, string>} */
const TITLES = { protect: "Protection", definition: "Policy in the definition" };

/** @type {Record<string, string>} */
const TONES = { holds: "good", broken: "bad", idle: "none" };

/** @type {(rule: Rule) => string} */
const title = (rule) => (rule.group ? `Group ${rule.group}` : TITLES[rule.field] || fieldLabel(rule.field));

/** @type {(rule: Rule) => string} */
const sources = (rule) => rule.sources.map(sourceText).join(", and ");

/** @type {(rule: Rule) => unknown[]} */
const members = ({ vms }) => [
  vms.slice(0, NAMED_VMS).map((vm, i) => [i > 0 && ", ", vm.owner ? link("vms/" + encodeURIComponent(vm.vm), vm.name) : vm.name]),
  vms.length > NAMED_VMS && ` and ${vms.length - NAMED_VMS} more`,
];

/** @type {import("./table.js").Column<Rule>[]} */
const COLUMNS = [
  { head: "Rule", cell: title, sort: title },
  { head: "VMs", cell: members, sort: (rule) => rule.vms[0]?.name },
  { head: "Value", cell: (rule) => rule.value, sort: (rule) => rule.value },
  { head: "Source", cell: (rule) => dim(sources(rule)), sort: sources },
  { head: "State", cell: (rule) => [word(rule.state, TONES[rule.state] || "none"), rule.why && el("div", null, rule.why)], sort: (rule) => rule.state },
];

export const rules = { title: "Rules", needs: () => [RULES], render: () => fromMaster(RULES, view) };

/** @param {{rules: Rule[], stale?: boolean}} answer */
function view({ rules: all, stale }) {
  const broken = all.filter((rule) => rule.state === "broken").length;
  return [
    all.length > 0 && !stale && el("p", { class: "lead", "data-key": "lead" }, broken === 0 ? word("No rule is broken.", "good")
      : [word(`${broken} of ${plural(all.length, "rule")} ${broken === 1 ? "is" : "are"} broken.`, "bad"), " ", link("rules?q=broken", "Show only those")]),
    el("p", { class: "intro", "data-key": "intro" }, "Change a rule on its VM's page. To keep all rules in one file, use ",
      el("code", null, "haven rules export"), " and ", el("code", null, "haven rules apply"), "."),
    list("Rules of all VMs", all, (rule) => [rule.field, rule.group || rule.vms[0]?.vm, rule.value].join(" "), COLUMNS, {
      address: true, noun: "rule", example: "VM, group, host or state", empty: "No VM has a rule yet, so the defaults apply to all.",
      search: (rule) => [title(rule), rule.field, rule.value, rule.state, rule.why, sources(rule), ...rule.vms.map((vm) => vm.name)],
    }),
  ];
}
