// The machine room of "make demo": what is broken by hand, and what is true. An agent
// knows no such thing; the demo serves the page as /?demo.

import { act, read, value } from "./api.js";
import { tell } from "./dialog.js";
import { el } from "./dom.js";
import { clock, plural } from "./words.js";

const TRUTH = "/demo/hosts";

export const isDemo = location.search === "?demo";

export const demoNeeds = () => (isDemo ? [TRUTH] : []);

const PARTS = [
  ["power", "Cut power", "Power on"], ["mains", "Cut mains (BMC too)", "Restore mains"], ["network", "Unplug network", "Plug in network"],
  ["storage", "Hang storage", "Resume storage"], ["agent", "Kill agent", "Start agent"], ["bmc", "Disconnect BMC", "Reconnect BMC"],
  ["fan", "Break fan", "Repair fan"],
];

// chosen is the name of the host that the switches act on.
let chosen = "";

/** @type {() => {host: string, bmc: string} | undefined} the machine that can be added to the demo's cluster */
export const spareMachine = () => value(TRUTH)?.spare;

/** @type {(token: string) => Promise<void>} runs a join command on the spare machine */
export const joinSpare = (token) => act("/demo/join", { token });

// room has the switches of one machine, in a bar that leaves the map in sight.
export function room(query) {
  const truth = value(TRUTH);
  if (!truth) return null;
  if (truth.hosts.some((h) => h.host === query.get("host"))) chosen = query.get("host");
  const host = truth.hosts.find((h) => h.host === chosen) || truth.hosts[0];
  queueMicrotask(() => { // A list that has been used no longer follows its attributes.
    const list = document.getElementById("machine");
    if (list && list.value !== host.host) list.value = host.host;
  });
  const broken = (h) => PARTS.some(([part]) => !h[part]);
  const runs = (h) => plural(truth.vms.filter((vm) => vm.runs_on.includes(h.host)).length, "VM");
  const lost = truth.vms.filter((vm) => vm.runs_on.length === 0).length;
  return el("section", { class: "card room", "aria-label": "Machine room", "data-key": "room" },
    el("div", { class: "buttons" }, el("h3", null, "Machine room"),
      el("select", { id: "machine", "aria-label": "Host to break or repair" }, truth.hosts.map((h) =>
        el("option", { value: h.host, selected: h === host, "data-key": h.host }, `${h.host}: ${runs(h)}${broken(h) ? ", broken" : ""}`))),
      PARTS.map(([part, cut, mend]) => el("button", {
        type: "button", "data-key": part, "data-fault": `/demo/hosts/${encodeURIComponent(host.host)}/${part}/${host[part] ? "off" : "on"}`,
        class: host[part] ? null : "danger", disabled: (part === "agent" && !host.power) || (["power", "bmc"].includes(part) && host.mains === false), "aria-label": `${host[part] ? cut : mend}: ${host.host}`,
      }, host[part] ? cut : mend))),
    el("p", { class: "hint" }, "These hosts are simulated. Cut a host's power and watch its VMs restart on the others. Haven has to detect each fault itself. ",
      el("b", { class: lost ? "warn" : null }, lost ? `${plural(lost, "VM")} ${lost === 1 ? "is" : "are"} down.` : `All ${truth.vms.length} VMs are running.`)),
    truth.hint && el("p", { class: "note", "data-key": "hint" }, truth.hint),
    (truth.violations || []).map((text) => el("p", { class: "note bad", role: "alert", "data-key": text }, "Safety rule violated: ", text)));
}

/** @returns {HTMLElement | undefined} what really happened */
export function simulationLog() {
  const truth = value(TRUTH);
  return truth && el("details", { "data-key": "happened" }, el("summary", null, "Log of the simulation"),
    el("ol", { class: "events" }, [...truth.events].reverse().slice(0, 40).map((event) =>
      el("li", { "data-key": event.at + event.text }, el("span", { class: "mono dim" }, clock(event.at)), " ", event.text))));
}

document.addEventListener("change", (event) => {
  if (event.target.id !== "machine") return;
  chosen = event.target.value;
  const query = new URLSearchParams(location.hash.split("?")[1]);
  if (query.has("host")) { // The map's selection follows.
    query.set("host", chosen);
    location.hash = "#/?" + query;
  }
  dispatchEvent(new Event("redraw"));
});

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
  dispatchEvent(new Event("redraw"));
});
