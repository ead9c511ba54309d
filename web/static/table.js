// Tables that sort, filter and show one page of rows at a time.

import { el } from "./dom.js";
import { matches } from "./filter.js";
import { plural } from "./words.js";

/**
 * @template T
 * @typedef {object} Column
 * @property {string} head
 * @property {(item: T) => unknown} cell children for el()
 * @property {(item: T) => string | number | undefined} [sort] default: the text of the cell
 * @property {boolean} [number] aligned to the right
 */

/**
 * @template T
 * @typedef {object} Options
 * @property {(item: T) => unknown[]} [search] the texts that the filter looks in; default: all cells
 * @property {string} [noun] what a row is, such as "VM"
 * @property {string} [example] the filter's placeholder
 * @property {boolean} [address] the view's main list: its filter and page are kept in the address
 * @property {number} [pageSize]
 * @property {string} [empty] shown instead of a table without rows
 */

/**
 * @typedef {object} Row
 * @property {string} key
 * @property {unknown[]} cells
 * @property {Record<number, string | number | undefined>} [sort] by column, where the text would sort wrongly
 */

/** @typedef {{head: string, descending: boolean, filter: string, page: number}} State */

const PAGE_SIZE = 100;
const FILTER_ABOVE = 12; // rows

const collator = new Intl.Collator(undefined, { numeric: true, sensitivity: "base" });

/** @type {Map<string, State>} The user's choices, by caption. */
const states = new Map();

/**
 * @param {string} caption
 * @returns {State}
 */
function stateOf(caption) {
  const state = states.get(caption) || { head: "", descending: false, filter: "", page: 1 };
  states.set(caption, state);
  return state;
}

/**
 * @param {unknown} content
 * @returns {string}
 */
function textOf(content) {
  if (Array.isArray(content)) return content.map(textOf).join("");
  if (content instanceof Node) return content.textContent || "";
  return content || content === 0 ? String(content) : "";
}

/**
 * Rows without a value come last in both directions.
 * @template T
 * @param {T[]} items
 * @param {Column<T>} column
 * @param {boolean} descending
 * @returns {T[]}
 */
function sorted(items, column, descending) {
  const valueOf = column.sort || ((/** @type {T} */ item) => textOf(column.cell(item)));
  return items.map((item) => ({ item, by: valueOf(item) ?? "" })).sort((a, b) => {
    if (a.by === "" || b.by === "") return Number(a.by === "") - Number(b.by === "");
    const order = typeof a.by === "number" && typeof b.by === "number" ? a.by - b.by : collator.compare(String(a.by), String(b.by));
    return descending ? -order : order;
  }).map(({ item }) => item);
}

const addressQuery = () => new URLSearchParams(location.hash.split("?")[1]);

/**
 * @param {number} page
 * @returns {string} the present address with another page
 */
function addressOf(page) {
  const query = addressQuery();
  query.set("page", String(page));
  return `${location.hash.split("?")[0]}?${query}`;
}

/**
 * @template T
 * @param {string} filter
 * @param {number} found
 * @param {number} all
 * @param {Options<T>} options
 * @returns {HTMLElement}
 */
function filterBox(filter, found, all, { noun = "row", example, address }) {
  return el("div", { class: "filter", role: "search", "data-key": "filter" },
    el("label", null, `Filter ${noun}s `,
      el("input", { id: address && "filter", "data-filter": !address, type: "search", value: filter, placeholder: example, autocomplete: "off", spellcheck: "false" })),
    el("span", { class: "dim", role: "status" }, found === all ? plural(all, noun) : `${found} of ${plural(all, noun)}`));
}

/**
 * @param {number} page
 * @param {number} pages
 * @param {boolean} [address]
 * @returns {HTMLElement | false}
 */
function pager(page, pages, address) {
  /** @type {(n: number, text: string) => HTMLElement} */
  const to = (n, text) => {
    const beyond = n < 1 || n > pages;
    if (!address) return el("button", { type: "button", "data-page": beyond ? page : n, "aria-disabled": beyond && "true" }, text);
    return beyond ? el("span", { class: "dim", "aria-disabled": "true" }, text) : el("a", { href: addressOf(n) }, text);
  };
  return pages > 1 && el("nav", { class: "pager", "aria-label": "Pages", "data-key": "pager" },
    to(page - 1, "Previous"), el("span", null, `Page ${page} of ${pages}`), to(page + 1, "Next"));
}

/**
 * On a narrow page each row is a card; the roles keep it a table for screen readers.
 * @template T
 * @param {string} caption
 * @param {T[]} items
 * @param {(item: T) => string} key
 * @param {Column<T>[]} columns
 * @param {boolean} sortable
 * @returns {HTMLElement}
 */
function grid(caption, items, key, columns, sortable) {
  const state = stateOf(caption);
  const direction = state.descending ? "descending" : "ascending";
  const heads = columns.map(({ head, number }) =>
    el("th", { scope: "col", role: "columnheader", class: number && "number", "aria-sort": sortable && head !== "" && head === state.head && direction },
      sortable && head ? el("button", { type: "button", "data-sort": head }, head) : head));
  const rows = items.map((item) => el("tr", { role: "row", "data-key": key(item) }, columns.map((column, i) => (i === 0
    ? el("th", { scope: "row", role: "rowheader" }, column.cell(item))
    : el("td", { role: "cell", "data-label": column.head, class: column.number && "number" }, column.cell(item))))));
  return el("table", { role: "table", "aria-label": caption, class: sortable && "sortable", "data-key": "table" },
    el("thead", { role: "rowgroup" }, el("tr", { role: "row" }, heads)), el("tbody", { role: "rowgroup" }, rows));
}

/**
 * list shows items as a table. With `search` and `sort` given, only the rows on the page are built.
 * @template T
 * @param {string} caption names the table, and identifies it from one drawing to the next
 * @param {T[]} items in their default order
 * @param {(item: T) => string} key
 * @param {Column<T>[]} columns the first one names the row
 * @param {Options<T>} [options]
 * @returns {HTMLElement}
 */
export function list(caption, items, key, columns, options = {}) {
  const { address, empty, pageSize = PAGE_SIZE } = options;
  const state = stateOf(caption);
  const filter = address ? addressQuery().get("q") || "" : state.filter;
  const search = options.search || ((/** @type {T} */ item) => columns.map((column) => textOf(column.cell(item))));
  const found = filter ? items.filter((item) => matches(filter, ...search(item))) : items;
  const column = state.head && columns.find(({ head }) => head === state.head);
  const ordered = column ? sorted(found, column, state.descending) : found;
  const pages = Math.max(1, Math.ceil(found.length / pageSize));
  const page = Math.min(Math.max(1, address ? Math.floor(Number(addressQuery().get("page"))) || 1 : state.page), pages);
  const nothing = items.length === 0 ? empty : found.length === 0 && "Nothing matches the filter.";
  return el("div", { class: "listing", "data-table": caption, "data-key": "table " + caption },
    (filter !== "" || items.length > (address ? 0 : FILTER_ABOVE)) && filterBox(filter, found.length, items.length, options),
    nothing ? el("p", { class: "dim", "data-key": "none" }, nothing) : grid(caption, ordered.slice((page - 1) * pageSize, page * pageSize), key, columns, items.length > 1),
    pager(page, pages, address));
}

/**
 * table is list for rows whose cells are built already.
 * @param {string} caption
 * @param {string[]} heads one that starts with "#" is a column of numbers
 * @param {Row[]} rows
 * @param {Options<Row>} [options]
 * @returns {HTMLElement}
 */
export function table(caption, heads, rows, options) {
  return list(caption, rows, (row) => row.key, heads.map((head, i) => ({
    head: head.replace(/^#/, ""),
    number: head.startsWith("#"),
    cell: (row) => row.cells[i],
    sort: (row) => (row.sort && i in row.sort ? row.sort[i] : textOf(row.cells[i])),
  })), options);
}

/**
 * Changes the state of the table in which the event hit a control with this attribute.
 * @param {Event} event
 * @param {string} attribute
 * @param {(state: State, value: string) => void} change
 */
function update(event, attribute, change) {
  const control = event.target instanceof Element && event.target.closest(`[data-table] [${attribute}]`);
  if (!control) return;
  const caption = control.closest("[data-table]")?.getAttribute("data-table") || "";
  change(stateOf(caption), control instanceof HTMLInputElement ? control.value : control.getAttribute(attribute) || "");
  dispatchEvent(new Event("redraw"));
}

document.addEventListener("click", (event) => {
  // A third click on a head returns to the default order.
  update(event, "data-sort", (state, head) => {
    const again = state.head === head;
    Object.assign(state, { head: again && state.descending ? "" : head, descending: again && !state.descending, page: 1 });
    if (addressQuery().has("page")) history.replaceState(null, "", addressOf(1));
  });
  update(event, "data-page", (state, page) => { state.page = Number(page); });
});

document.addEventListener("input", (event) => update(event, "data-filter", (state, filter) => Object.assign(state, { filter, page: 1 })));
