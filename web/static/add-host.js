// Adding a host: its invitation, and the command that joins it.

import { act, refresh } from "./api.js";
import { joinSpare, spareMachine } from "./demo.js";
import { ask, tell } from "./dialog.js";
import { el, word } from "./dom.js";
import { when } from "./words.js";

/** @typedef {{host: string, state: string, by: string, until: string}} Invitation */
/** @typedef {Invitation & {token: string, replaced: boolean, signer: boolean, tested?: string[], warnings?: string[]}} NewInvitation */

export const INVITATIONS = "/v1/invitations";

const LEADING_KEY = /^[a-z_]+(\.\S+)?: /;

export function askToAddHost() {
  const spare = spareMachine();
  ask({
    title: "Add a host", submit: "Create the join command",
    says: ["Haven tests the host's BMC, and gives you one command to run on the host. Install Haven and mount the shared storage there first.",
      spare && `The demo has one spare machine, ${spare.host}. It is entered below.`],
    fields: [
      { name: "host", label: "Host name", required: true, value: spare?.host },
      { name: "kind", sends: ["witness"], label: "Kind of host", options: [["", "Runs VMs, and has a BMC"], ["none", "Runs VMs, and has no BMC"], ["witness", "Witness, which runs no VMs"]] },
      { name: "bmc", label: "BMC address", value: spare?.bmc },
      { name: "zone", label: "Zone, such as its rack (optional)" },
    ],
    more: [
      { name: "user", label: "BMC user", hint: "Empty for the cluster's." },
      { name: "password", label: "BMC password", hint: "Empty for the cluster's.", secret: true },
      { name: "address", label: "Management address", hint: "If empty, it is found when the host joins." },
      { name: "force", tick: true, label: "Invite it even if its BMC fails the test" },
    ],
    send: invite,
  });
}

/** @param {Record<string, string>} v the dialog's fields */
async function invite(v) {
  const bmc = v.bmc.trim();
  if (!v.kind && !bmc) throw new Error("Enter the BMC's address, or choose another kind of host.");
  if (v.kind && bmc) throw new Error("This kind of host has no BMC. Clear the address, or choose another kind.");
  return send({
    host: v.host.trim().toLowerCase(), witness: v.kind === "witness", zone: v.zone.trim(), address: v.address.trim(),
    bmc: v.kind === "none" ? "none" : bmc, bmc_user: v.user.trim(), bmc_password: v.password, force: v.force === "yes",
  });
}

/** @type {(request: object) => Promise<HTMLElement | {askNext: object}>} */
const send = (request) => act(INVITATIONS, request).then(joinCommand, (error) => {
  if (error.problem && error.problem.bmc_key) return { askNext: keyQuestion(request, error.problem.bmc_key) };
  throw error;
});

/** @type {(request: object, key: {address: string, pin: string}) => object} The dialog that accepts a BMC's key. */
const keyQuestion = (request, key) => ({
  title: "Add a host", submit: "Create the join command",
  says: [
    `The BMC at ${key.address} offers Redfish. Its key has this SHA-256 fingerprint:`,
    el("span", { class: "stack" }, el("code", { class: "command" }, key.pin)),
    "No password has been sent. Whoever has this key gets the BMC password, and can report the host as off.",
  ],
  fields: [{ name: "trust", tick: true, required: true, label: "I trust this key" }],
  send: () => send({ ...request, bmc_pin: key.pin }),
});

/**
 * The token is kept nowhere but in the element that is returned.
 * @param {NewInvitation} i
 * @returns {HTMLElement}
 */
function joinCommand(i) {
  const command = el("code", { class: "command" }, "haven join " + i.token);
  const result = el("span", { role: "status" });
  return el("div", { class: "stack" }, joinNotes(i), command,
    el("div", { class: "toolbar" }, stepButton("Copy", result, () => copy(command)),
      spareMachine() && stepButton(`Run it on ${i.host}`, result, () => runInDemo(i)), result));
}

/**
 * @param {string} label
 * @param {HTMLElement} result shows what the step returns, or why it failed
 * @param {() => Promise<string>} step
 * @returns {HTMLElement}
 */
function stepButton(label, result, step) {
  const button = el("button", { type: "button" }, label);
  button.addEventListener("click", async () => {
    button.disabled = true;
    result.textContent = await step().catch((error) => `Not done: ${error.message}`);
    button.disabled = false;
    button.focus();
  });
  return button;
}

/** @param {HTMLElement} command */
async function copy(command) {
  try {
    await navigator.clipboard.writeText(command.textContent || "");
    return "Copied.";
  } catch {
    getSelection()?.selectAllChildren(command);
    return "This browser does not let the page copy. The command is selected: press Ctrl+C.";
  }
}

/** @param {NewInvitation} i */
async function runInDemo(i) {
  await joinSpare(i.token);
  document.querySelector("dialog")?.close();
  tell(`${i.host} has joined the cluster.`);
  refresh();
  return "";
}

/** @type {(i: NewInvitation) => unknown[]} */
const joinNotes = (i) => [
  (i.warnings || []).map((text) => el("p", { class: "note warn" }, text.replace(LEADING_KEY, ""))),
  (i.tested || []).map((device) => el("p", null, word(`Fence device ${device} passed its test.`, "good"))),
  i.replaced && el("p", null, `The earlier command for ${i.host} no longer works.`),
  !i.signer && el("p", { class: "note warn" }, "This cluster has no signer, so the host needs a certificate from your CA; see ", el("code", null, "haven join --help"), "."),
  el("p", null, `Run this as root on ${i.host}. It works once, until ${when(i.until)}, and is not shown again.`),
];

/** @param {string} host */
export function askToUninvite(host) {
  ask({
    title: `Revoke the invitation of ${host}?`, submit: "Revoke", says: ["Its join command stops working."],
    send: () => act(`${INVITATIONS}/${encodeURIComponent(host)}/revoke`, {}), done: `The invitation of ${host} is revoked.`,
  });
}
