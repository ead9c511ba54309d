// The values of a VM's policy in plain English.

/** @type {Record<string, Record<string, string>>} */
const CHOICES = {
  priority: { highest: "Highest", high: "High", medium: "Medium", low: "Low", lowest: "Lowest", off: "Never restart" },
  storage_lost: { report: "Only report it", "restart-elsewhere": "Restart on another host" },
  isolation: { leave: "Keep running", shutdown: "Shut down", "power-off": "Power off" },
  io_error: { report: "Only report it", resume: "Resume when storage is back", restart: "Restart on another host" },
  heartbeat: { off: "Not monitored", reset: "Reset the VM", restart: "Restart the VM" },
  failback: { on: "Yes", off: "No" },
  network_lost: { report: "Only report it", migrate: "Migrate to another host", ignore: "Ignore it" },
};

/** @type {Record<string, string>} */
const SOURCES = { default: "default", settings: "from Haven's settings", metadata: "from the VM's definition", ledger: "set by an operator", obstacle: "the VM is tied to its host" };

/** @type {(field: string, choice?: string) => string} */
export const choiceText = (field, choice = "") => CHOICES[field][choice] || choice;

/** @type {(source?: string) => string} */
export const sourceText = (source = "default") => SOURCES[source] || source;

/** @type {(priority?: string) => number | undefined} 0 for the VMs that start first. */
export const priorityRank = (priority) => (priority ? Object.keys(CHOICES.priority).indexOf(priority) : undefined);
