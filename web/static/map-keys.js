// @ts-check
// The map is one tab stop. The arrow keys move between hosts, Enter selects one, and Escape closes its panel.

const HOSTS = "#map .host-name";

/** The host that last had the focus. */
let current = "";

/** @type {(hosts: string[], selected: string) => string} the host that the Tab key leads to */
export const tabStop = (hosts, selected) => [current, selected].find((host) => hosts.includes(host)) || hosts[0];

/** @type {() => HTMLElement[]} */
const links = () => /** @type {HTMLElement[]} */ ([...document.querySelectorAll(HOSTS)]);

/** keepFocus must be called before the map is redrawn: a card that changes its group is made anew. */
export function keepFocus() {
  if (!document.activeElement?.matches(HOSTS)) return;
  queueMicrotask(() => links().find((link) => link.textContent === current)?.focus({ preventScroll: true }));
}

/**
 * @param {HTMLElement} from
 * @param {number} direction 1 for down, -1 for up
 * @returns {HTMLElement | undefined} the nearest host in the next row
 */
function inNextRow(from, direction) {
  const here = from.getBoundingClientRect();
  return links().map((link) => ({ link, box: link.getBoundingClientRect() }))
    .map(({ link, box }) => ({ link, rows: Math.round((box.top - here.top) * direction / here.height), aside: Math.abs(box.left - here.left) }))
    .filter(({ rows }) => rows > 0).sort((a, b) => a.rows - b.rows || a.aside - b.aside)[0]?.link;
}

/** @type {Object<string, (from: HTMLElement) => HTMLElement | undefined>} */
const MOVES = {
  ArrowRight: (from) => links()[links().indexOf(from) + 1],
  ArrowLeft: (from) => links()[links().indexOf(from) - 1],
  ArrowDown: (from) => inNextRow(from, 1),
  ArrowUp: (from) => inNextRow(from, -1),
  Home: () => links()[0],
  End: () => links().at(-1),
};

document.addEventListener("focusin", ({ target }) => {
  if (!(target instanceof HTMLElement) || !target.matches(HOSTS)) return;
  current = target.textContent || "";
  for (const link of links()) link.tabIndex = link === target ? 0 : -1;
});

document.addEventListener("keydown", (event) => {
  const from = event.target;
  if (!(from instanceof HTMLElement) || event.altKey || event.ctrlKey || event.metaKey) return;
  const close = document.getElementById("close-host");
  if (event.key === "Escape" && close && !from.closest("dialog, input")) {
    /** @type {HTMLElement | null} */ (document.querySelector(HOSTS + "[aria-current]"))?.focus();
    close.click();
  }
  if (!from.matches(HOSTS) || !MOVES[event.key]) return;
  event.preventDefault();
  MOVES[event.key](from)?.focus();
});
