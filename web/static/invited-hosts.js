// The invited hosts that have not joined yet.

import { button } from "./actions.js";
import { INVITATIONS } from "./add-host.js";
import { value } from "./api.js";
import { section } from "./dom.js";
import { table } from "./table.js";
import { when } from "./words.js";

/** @typedef {import("./add-host.js").Invitation} Invitation */

/** @returns {HTMLElement | false} */
export function invitedHosts() {
  const open = /** @type {Invitation[]} */ (value(INVITATIONS) || []).filter((i) => i.state === "open");
  return open.length > 0 && section("Invited", table("Hosts that have not joined yet", ["Host", "Invited by", "Can join until", "Action"],
    open.map((i) => ({ key: i.host, cells: [i.host, i.by, when(i.until), button("uninvite", { host: i.host })] }))));
}
