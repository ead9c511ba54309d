// @ts-check
// VMs that change hosts fly to their new place.

/** @typedef {import("./map-model.js").MapHost} MapHost */

const FLIGHT_MS = 900;
const STAGGER_MS = 80;
const MOST_FLIGHTS = 60;

/** @type {Map<string, string>} the host of each VM when the map was last drawn */
let places = new Map();

/** @type {(vm: string) => HTMLElement | null} */
const tileOf = (vm) => document.querySelector(`#map .vm[data-key="${CSS.escape(vm)}"]`);

/**
 * trackMoves must be called before the map is redrawn, while the tiles are in their old places.
 * @param {MapHost[]} hosts
 */
export function trackMoves(hosts) {
  const before = places;
  places = new Map(hosts.flatMap((host) => (host.vms || []).map((vm) => [vm.vm, host.host])));
  const moved = [...before.keys()].filter((vm) => places.has(vm) && places.get(vm) !== before.get(vm));
  if (moved.length === 0 || matchMedia("(prefers-reduced-motion: reduce)").matches) return;
  const starts = moved.slice(0, MOST_FLIGHTS).map((vm) => ({ vm, start: tileOf(vm)?.getBoundingClientRect() }));
  queueMicrotask(() => starts.forEach(({ vm, start }, i) => start && fly(vm, start, i * STAGGER_MS)));
}

/**
 * @param {string} vm
 * @param {DOMRect} start
 * @param {number} delay
 */
function fly(vm, start, delay) {
  const tile = tileOf(vm);
  if (!tile) return;
  const end = tile.getBoundingClientRect();
  tile.animate([
    { transform: `translate(${start.left - end.left}px, ${start.top - end.top}px)`, zIndex: 2 },
    { transform: "none", zIndex: 2 },
  ], { id: "move", duration: FLIGHT_MS, delay, easing: "ease-in-out", fill: "backwards" });
}
