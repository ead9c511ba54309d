package plain

import "strings"

// rejected is the text of ledger.ErrRejected.
const rejected = "command rejected by the ledger: "

// Refusal renders the error text of a command that the ledger rejected, without the errors that wrap it.
func Refusal(text string, names Names) string {
	if _, why, found := strings.Cut(text, rejected); found {
		text = why
	}
	return Clause(text, names)
}

// refusalRules render why the ledger rejected a command.
func refusalRules() []rule {
	const changed = " has changed meanwhile; try again"
	return []rule{
		{"^VM %* is not one that its user stopped", "$1 is already running, or about to be started"},
		{"^VM %s is not protected$", "$1 is not protected"},
		{"^VM %s is at epoch %d, not %d", "$1" + changed},
		{"^VM %s is at epoch %d and %s, or on the move", "$1 is being started or migrated; try again later"},
		{"^VM %s is at epoch %d and %s", "$1" + changed},
		{"^VM %s is not at epoch %d", "$1" + changed},
		{"^VM %s is not owned at epoch %d", "$1" + changed},
		{"^VM %s is %s, epoch %d: it does not wait for a start at epoch %d", "$1 is not waiting for a start"},
		{"^VM %s is %s, epoch %d", "$1" + changed},
		{"^VM %s is %s at %s, epoch %d", "$1" + changed},
		{"^VM %s does not run: it is %s, desired %s", "$1 is not running"},
		{"^VM %s is on %s already", "$1 is already on $2"},
		{"^VM %s is in a migration", "$1 is being migrated"},
		{"^VM %s is on the move", "$1 is being migrated"},
		{"^VM %s was stopped by its user", "$1 was stopped by its user"},
		{"is not owned by host %s in boot %b", "is not assigned to $1"},
		{"is owned by host %s in boot %b", "is assigned to $1"},
		{"is not proved off: start it there, with 'virsh start'", "is not confirmed off. Start the VM there with 'virsh start'"},
		{"^no operator is named", "the operator's name is missing; use --by NAME"},
		{"and no operator is named", "and the operator's name is missing; use --by NAME"},
		{"^host %s is not registered, or a witness", "$1 is not a hypervisor of this cluster"},
		{"^host %s is not registered$", "$1 has never joined the cluster"},
		{"^host %s is registered with boot %b, not %b", "$1 has rebooted meanwhile"},
		{"^host %s is not registered with boot %b", "$1 has rebooted meanwhile"},
		{"^host %s is not in boot %b any more, or proved dead", "$1 has rebooted, or is already confirmed down"},
		{"^host %s is not in boot %b any more, or not proved dead", "$1 has rebooted, or is not confirmed down"},
		{"^boot %b of host %s is proved dead already", "$2 is already confirmed down"},
		{"^boot %b of host %s is proved dead", "$2 is confirmed down until it reboots"},
		{"^boot %b of host %s shut down and is proved off", "$2 shut down and is confirmed off"},
		{"^boot %b of host %s is over", "that boot of $2 has ended"},
		{"has its proof already", "already has a proof that the host is down"},
		{"^a fence attempt of incident %s is not over", "fencing is still in progress in incident $1"},
		{
			"^host %s is not proved dead: 'haven fence confirm %s' when it is off for good",
			"$1 is not confirmed down. If it is off for good, run: haven fence confirm $1 --reason WHY --by NAME",
		},
		{
			"^host %s has not spoken since the ledger was restored, and may run VMs: 'haven host release %s' when it runs none",
			"$1 has not reported since the ledger was restored, and may run VMs. If it runs none, run: haven host release $1",
		},
		{"^incident %s about host %s is not over: its VMs go first", "incident $1 is still open; wait until the VMs of $2 have restarted"},
		{"^VMs of host %s have not found another one yet", "these VMs of $1 have no new host yet"},
		{
			"^VMs that their users stopped are on host %s, and would be forgotten with their definitions",
			"these stopped VMs on $1 would be lost with their definitions",
		},
		{"^host %s does not wait for a release from incident %s", "$1 is not waiting for a release"},
		{"^host %s has not reported in generation %d", "$1 has not reported since the ledger was restored"},
		{"may still run %d stale copies of VMs", "may still run $1 stale VM {copy|copies}"},
		{"may have VMs until it boots anew: it cannot be a witness now", "may still have VMs; reboot it before making it a witness"},
		{"^it came with level %d, in force is %d", "this needs ledger level $1, but the cluster is at level $2; upgrade all hosts first"},
		{"came with level %d, in force is %d", "needs ledger level $1, but the cluster is at level $2"},
		{
			"is no name for a token: want up to 64 letters, digits and ._@- between them",
			"is not a valid token name: use up to 64 letters and digits, with ._@- between them",
		},
		{"^there is a token %s already: 'haven token revoke %s' ends it", "token $1 already exists. To replace it, first run: haven token revoke $1"},
		{"nobody is named who made it, or it is over when it begins", "its creator is missing, or it has already expired"},
		{"is nothing that is done with the VMs of a host in maintenance", "is not a valid action for the VMs of a host in maintenance"},
		{"^something is said of %d VMs, the limit", "the limit of $1 VM {override|overrides} is reached"},
		{"^an act that does not say what it is", "the audit entry has no action"},
		{"is no act that is recorded", "is not an audited action"},
		{"^an act without a name or a time", "the audit entry has no operator or time"},
		{"^passengers came with level %d, in force is %d", "tracking unprotected VMs needs ledger level $1, but the cluster is at level $2"},
		{"^a roll of hosts came with level %d, in force is %d", "absence checksums need ledger level $1, but the cluster is at level $2"},
		{"^remedy %d of VM %s does not follow on remedy %d", "remediation $1 of $2 does not follow remediation $3"},
		{"^remedy %d is not the latest of VM %s", "remediation $1 is not the latest of $2"},
		{"^remedy of term", "remediation of term"},
		{"is to be tried anew, whatever failed before", "is being retried"},
		{"which has not said itself that it does not have it any more", "which has not confirmed that it is gone"},
		{"is no treatment", "is not a remediation"},
		{"^a watchdog without a store whose beats show life", "a watchdog needs a heartbeat store"},
	}
}
