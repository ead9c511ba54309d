// The overview: what an operator on call wants to see first.

import { button } from "./actions.js";
import { live, value } from "./api.js";
import { room } from "./demo.js";
import { dim, el, link, name, part, section, table, word } from "./dom.js";
import { hostTable } from "./hosts.js";
import { brief, detailPath } from "./incidents.js";
import { readinessSection, recoveryState } from "./readiness.js";
import { actionsRequired } from "./required.js";
import { age, clock, plural, tone } from "./words.js";

const ROWS = 20;    // a larger cluster is shown as a field of hosts
const LATEST = 3;   // incidents, besides all that are open
const MOST = 12;

function shown() {
  const all = value("/v1/incidents") || [];
  return all.filter((incident, i) => !incident.closed_at || i < LATEST).slice(0, MOST);
}

export const overview = {
  title: "Overview",
  needs: () => ["/v1/hosts", "/v1/incidents", ...shown().map((incident) => detailPath(incident.id))],
  render: () => {
    const status = value("/v1/status");
    const hosts = value("/v1/hosts");
    if (!status || !hosts) return el("p", { class: "dim" }, "Asking …");
    const incidents = shown();
    const below = status.readiness?.state === "ready" || status.incidents_open > 0; // An open incident comes first.
    return [
      actionsRequired(status.action_required),
      tiles(status),
      held(status),
      !below && readinessSection(status.readiness),
      room(),
      incidents.length > 0 && part("incidents", status.incidents_open > 0 ? "Open and latest incidents" : "Latest incidents", incidents.map(brief)),
      section("Hosts", hosts.length <= ROWS ? hostTable(hosts, status.master) : field(hosts)),
      below && readinessSection(status.readiness),
      live.events.length > 0 && section("Just now", el("ol", { class: "events" }, live.events.slice(0, 12).map((event) =>
        el("li", { "data-key": event.id || event.at + event.text }, el("span", { class: "mono dim" }, event.at ? clock(event.at) : ""), " ", event.text || event.kind)))),
    ];
  },
};

function tiles(s) {
  const tile = (name, to, text, tone, more) => el("div", { class: "tile", "data-key": name }, el("dt", null, to === null ? name : link(to, name)),
    el("dd", null, el("span", { class: "word " + tone }, text), more && [" ", more]));
  const c = s.capacity;
  return el("dl", { class: "tiles" },
    tile("Hosts healthy", "hosts", `${s.hosts_up} of ${s.hosts}`, s.hosts_up === s.hosts ? "good" : "warn"),
    tile("Protected VMs running", "vms", `${s.vms_up} of ${s.vms}`, s.vms_up === s.vms ? "good" : "bad"),
    tile("Open incidents", "incidents", s.incidents_open, s.incidents_open ? "busy" : "good"),
    tile("Room for failures", "capacity", c ? { yes: "enough", no: "not enough" }[c.survives] || "not known" : "not watched", c ? { yes: "good", no: "bad" }[c.survives] || "none" : "none"),
    tile("Recovery", null, ...recoveryState(s), button(s.armed ? "disarm" : "arm")));
}

// held lists all that does not go on, and what would let it.
function held(s) {
  const list = (s.held || []).filter((h) => h.of !== "cluster" || h.hold.reason !== "disarmed"); // That is told above.
  return [
    !s.armed && el("p", { class: "note warn", "data-key": "disarmed" }, `Recovery is disarmed since ${clock(s.disarmed_at)} by ${s.disarmed_by}: ${s.disarm_reason || "no reason was given"}.`,
      s.disarm_pending && ` Finished first: ${s.disarm_pending}.`),
    list.length > 0 && section("Held", table("What is held, and what releases it", ["What", "Why", "Since", "Goes on when"], list.map((h) => ({
      key: [h.of, h.host, h.incident, h.hold.reason].join(" "),
      cells: [subject(h), [el("b", null, h.hold.reason), ": ", h.hold.detail], h.age_ms ? name(age(h.age_ms)) : "", h.release || ""],
    })))),
    (s.policies || []).length > 0 && section("Policies that cannot be kept", el("ul", null, s.policies.map((text) => el("li", null, text)))),
  ];
}

function subject(h) {
  if (h.of === "vm") return link("vms?q=held", `${plural(h.count || 1, "VM")}: ${(h.vms || []).join(", ")}${h.count > (h.vms || []).length ? " …" : ""}`);
  if (h.of === "incident") return link("incidents/" + h.incident, `incident of ${h.host}`);
  if (h.of === "host") return link("hosts/" + h.host, h.host);
  return "the cluster";
}

// field shows many hosts on little room, those in trouble first.
function field(hosts) {
  const sick = hosts.filter((h) => h.verdict !== "healthy");
  return [
    sick.length > 0 && hostTable(sick.slice(0, ROWS), (value("/v1/status") || {}).master),
    el("ul", { class: "field-of-hosts", "aria-label": "All hosts" }, hosts.map((h) =>
      el("li", { "data-key": h.host }, el("a", { href: "#/hosts/" + h.host, class: "host" }, el("span", { class: "word " + tone(h.verdict) }, h.host), " ", el("span", { class: h.verdict === "healthy" ? "unseen" : null }, h.verdict), " ", dim(h.role === "witness" ? "witness" : plural(h.vms, "VM")))))),
  ];
}
