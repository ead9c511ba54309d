// The machine room of "make demo": what is broken by hand, and what is true. An agent
// knows no such thing; the demo serves the page as /?demo.

import { act, read, value } from "./api.js";
import { tell } from "./dialog.js";
import { el, section } from "./dom.js";
import { table } from "./table.js";
import { clock, plural } from "./words.js";

const TRUTH = "/demo/hosts";

export const isDemo = location.search === "?demo";

export const demoNeeds = () => (isDemo ? [TRUTH] : []);

const PARTS = [
  ["power", "Cut power", "Power on"], ["mains", "Cut mains (BMC too)", "Restore mains"], ["network", "Unplug network", "Plug in network"],
  ["storage", "Hang storage", "Resume storage"], ["agent", "Kill agent", "Start agent"], ["bmc", "Disconnect BMC", "Reconnect BMC"],
];

// room shows the machines with their switches, and where each VM runs in truth.
export function room() {
  const truth = value(TRUTH);
  if (!truth) return null;
  const runs = (host) => truth.vms.filter((vm) => vm.runs_on.includes(host)).length;
  const lost = truth.vms.filter((vm) => vm.runs_on.length === 0).length;
  return section("Machine room: break something",
    el("p", { class: "dim" }, "These hosts are simulated. Cut a host's power and watch its VMs restart on the others. Haven does not see this table: it has to detect each fault itself."),
    truth.hint && el("p", { class: "note", "data-key": "hint" }, truth.hint),
    (truth.violations || []).map((text) => el("p", { class: "note bad", role: "alert", "data-key": text }, "Safety rule violated: ", text)),
    table("Machines of the demo", ["Host", "Running now", "Break or repair"], truth.hosts.map((host) => ({
      key: host.host, cells: [host.host, plural(runs(host.host), "VM"), el("div", { class: "buttons" }, PARTS.map(([part, cut, mend]) =>
        el("button", {
          type: "button", "data-key": part, "data-fault": `/demo/hosts/${encodeURIComponent(host.host)}/${part}/${host[part] ? "off" : "on"}`,
          class: host[part] ? null : "danger", disabled: (part === "agent" && !host.power) || (["power", "bmc"].includes(part) && host.mains === false), "aria-label": `${host[part] ? cut : mend}: ${host.host}`,
        }, host[part] ? cut : mend)))],
    }))),
    el("p", { class: lost ? "warn" : "dim" }, lost ? `${plural(lost, "VM")} ${lost === 1 ? "is" : "are"} down.` : `All ${truth.vms.length} VMs are running.`),
    el("details", { "data-key": "happened" }, el("summary", null, "Log of the simulation"),
      el("ol", { class: "events" }, [...truth.events].reverse().slice(0, 40).map((event) =>
        el("li", { "data-key": event.at + event.text }, el("span", { class: "mono dim" }, clock(event.at)), " ", event.text)))));
}

document.addEventListener("click", async (event) => {
  const pressed = event.target.closest("[data-fault]");
  if (!pressed || pressed.getAttribute("aria-busy")) return;
  pressed.setAttribute("aria-busy", "true");
  try {
    await act(pressed.dataset.fault);
  } catch (error) {
    tell(`${pressed.textContent}: ${error.message}`, "bad");
  }
  pressed.removeAttribute("aria-busy");
  await read(TRUTH);
});
