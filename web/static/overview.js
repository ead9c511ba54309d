// The overview: what an operator on call wants to see first.

import { button } from "./actions.js";
import { failure, value } from "./api.js";
import { isOutdated, isSilent } from "./contact.js";
import { room, simulationLog } from "./demo.js";
import { el, link, name, section } from "./dom.js";
import { loading } from "./format.js";
import { clusterMap } from "./map.js";
import { MAP } from "./map-model.js";
import { canFail, hostPanel, hostPath, inTrouble, newsPanel } from "./map-panel.js";
import { recoveryState } from "./readiness.js";
import { table } from "./table.js";
import { chosenCase, whatIf } from "./whatif.js";
import { age, plural, when } from "./words.js";

/** @type {(query: URLSearchParams) => import("./map-model.js").MapHost | undefined} */
const selectedHost = (query) => value(MAP)?.hosts.find((host) => host.host === query.get("host"));

/**
 * Returns a sentence for each timer. The retries of several VMs share one, as in "haven status".
 * @param {{kind: string, text: string}[]} timers
 * @returns {string[]}
 */
function timerTexts(timers) {
  const others = timers.filter((timer) => timer.kind !== "start-retry");
  if (timers.length - others.length < 2) return timers.map((timer) => timer.text);
  return [...others.map((timer) => timer.text), "Haven keeps trying to start the VMs that are down."];
}

export const overview = {
  title: "Overview",
  needs: (_, query) => [MAP, ...(selectedHost(query) && inTrouble(selectedHost(query)) ? [hostPath(query.get("host"))] : [])],
  render: (_, query) => {
    const status = value("/v1/status");
    if (!status) return [room(query), loading("/v1/status")];
    return [room(query), tiles(status), stage(status, query)];
  },
};

/**
 * stage is the map with the panel beside it.
 * @param {import("./banner.js").Status} status
 * @param {URLSearchParams} query
 */
function stage(status, query) {
  const map = value(MAP);
  const host = selectedHost(query);
  const answer = host && canFail(host) ? whatIf(host.host, map) : undefined;
  return el("div", { class: "stage", "data-key": "stage" },
    el("div", { "data-key": "main" },
      map && query.get("host") && !host && el("p", { class: "note warn", "data-key": "unknown" }, `There is no host named "${query.get("host")}".`),
      map ? clusterMap(map, query, (answer && chosenCase(answer, query).vms) || []) : noMap(), held(status), simulationLog()),
    host ? hostPanel(host, answer, query) : newsPanel(status));
}

/** @returns {HTMLElement} */
function noMap() {
  const error = failure(MAP);
  if (!error) return el("p", { class: "dim" }, "Loading …");
  return el("p", { class: "note warn" }, `The map cannot be shown: ${error.message}`);
}

function tiles(s) {
  const tile = (name, to, text, tone, more) => el("div", { class: "tile", "data-key": name }, el("dt", null, to === null ? name : link(to, name)),
    el("dd", null, el("span", { class: "word " + tone }, text), more && [" ", more]));
  const c = !isOutdated() && s.capacity;
  const count = (up, all, tone) => (isOutdated() ? ["not known", "none"] : [`${up} of ${all}`, up === all ? "good" : tone]); // Only the master can count.
  return el("dl", { class: "tiles", "data-key": "tiles" },
    tile("Hosts healthy", "hosts", ...count(s.hosts_up, s.hosts, "warn")),
    tile("Protected VMs running", "vms", ...count(s.vms_up, s.vms, "bad")),
    !isOutdated() && s.vms_not_working > 0 && tile("VMs not working", "vms", s.vms_not_working, "bad"),
    tile("Open incidents", "incidents", ...(isOutdated() ? ["not known", "none"] : [s.incidents_open, s.incidents_open ? "busy" : "good"])),
    tile("Spare capacity", "capacity", c ? { yes: "enough", no: "not enough" }[c.survives] || "not known" : isOutdated() ? "not known" : "not checked", c ? { yes: "good", no: "bad" }[c.survives] || "none" : "none"),
    tile("Recovery", "readiness", ...(isSilent() ? ["not known", "none"] : [...recoveryState(s), button(s.armed ? "disarm" : "arm")])));
}

// held lists all that does not go on, and what would let it.
function held(s) {
  const now = isOutdated() ? {} : s; // Without a master, no hold ends and no timer runs.
  const list = (now.held || []).filter((h) => h.of !== "cluster" || h.hold.reason !== "disarmed"); // That is told above.
  return [
    !s.armed && el("p", { class: "note warn", "data-key": "disarmed" }, `Recovery is disarmed since ${when(s.disarmed_at)} by ${s.disarmed_by}: ${s.disarm_reason || "no reason was given"}.`,
      s.disarm_pending && ` Still finishing: ${s.disarm_pending}.`),
    list.length > 0 && section("On hold", table("What is on hold, and until when", ["What", "Why", "For", "Until"], list.map((h) => ({
      key: [h.of, h.host, h.incident, h.hold.reason].join(" "),
      cells: [subject(h), [h.hold_text || h.hold.detail, " ", el("span", { class: "badge" }, h.hold.reason)], h.age_ms ? name(age(h.age_ms)) : "", h.release || ""], sort: { 2: h.age_ms },
    })))),
    (now.timers || []).length > 0 && section("Waiting", el("ul", null, timerTexts(s.timers).map((text) => el("li", null, text)))),
    (s.policies || []).length > 0 && section("Policy problems", el("ul", null, s.policies.map((text) => el("li", null, text)))),
  ];
}

function subject(h) {
  if (h.of === "vm") return link("vms?q=held", `${plural(h.count || 1, "VM")}: ${(h.vms || []).join(", ")}${h.count > (h.vms || []).length ? " …" : ""}`);
  if (h.of === "incident") return link("incidents/" + h.incident, `Recovery of ${h.host}`);
  if (h.of === "host") return link("hosts/" + h.host, h.host);
  return "The cluster";
}
