package plain

import "strings"

// The errors of package fencing by which a device's failure is recognised.
const (
	errUnreachable = "device does not answer"
	errAuth        = "device refused the credentials"
	errUnsupported = "not supported by the device"
	errBusy        = "device is busy"
	errNoState     = "device says neither on nor off"
)

// failures lists what may occur in the reason of a failed power command, and what it says about the
// device. The first that occurs counts. A form that ends in a colon is followed by the driver's cause.
func failures() []rule {
	return []rule{
		{"permission was withdrawn", "had not reported off when Haven withdrew the power-off"},
		{"power command not permitted", "had not reported off when Haven withdrew the power-off"},
		{"privilege", "does not allow this account to switch power"},
		{errAuth, "rejected the user name or password"},
		{errUnreachable, "is unreachable"},
		{errBusy, "is busy"},
		{errNoState, "reports neither on nor off"},
		{"device fails its own test", "fails its self-test:"},
		{errUnsupported, "cannot be used:"},
		{"device rejected the command in its present state", "rejected the command"},
		{"device refuses the power command", "rejected the command"},
		{"power commands had no effect", "accepted the power-off, but has not reported off"},
		{"device does not let us read its power state", "does not report the power state"},
	}
}

// failure completes a sentence about a device that failed.
func (r renderer) failure(reason string) string {
	for _, f := range failures() {
		_, cause, found := strings.Cut(reason, f.stored)
		if !found {
			continue
		}
		plain, wantsCause := strings.CutSuffix(f.plain, ":")
		if cause = strings.TrimLeft(cause, ": "); wantsCause && cause != "" {
			return plain + " (" + r.render(lastCause(cause)) + ")"
		}
		return plain
	}
	if reason == "time is up" || strings.HasSuffix(reason, "deadline exceeded") {
		return "did not report off in time"
	}
	return "failed (" + r.render(strings.TrimPrefix(reason, "time is up: ")) + ")"
}

// device names a fence device in a sentence.
func (r renderer) device(name string) string {
	if name = name[strings.LastIndexByte(name, '/')+1:]; name == "bmc" {
		name = "the BMC"
	} else {
		name = "fence device " + name
	}
	if r.host != "" {
		return name + " of " + r.host
	}
	return name
}

// fenceRules render the results of fencing, the state of watchdogs and the limit on power-offs.
func fenceRules() []rule {
	return []rule{
		{"^level %d: ", ""},
		{"^%D: |not proved off: %f (%d power commands in %d sessions)", "$1 $2"},
		{"^not proved off: %f (%d power commands in %d sessions)", "the fence device $1"},
		{"^%D: |off, read %t apart, after %d power commands in %d sessions", `$1 reports "off"`},
		{"^off, read %t apart, after %d power commands in %d sessions", `the fence device reports "off"`},
		{"^%D: |off, the command ran to its end", "$1 completed the power-off"},
		{"^%D: |off, together with the others", `$1 reports "off" at the same time as the others`},
		{"^%D: |off, but it is not trusted: ", "$1 reports power off, but is not trusted: "},
		{"^%D: |off, but it could not be read together with the others", "$1 reports power off, but could not be read at the same time as the others"},
		{"^%D: |off, but another board answers now than before", "$1 reports power off, but its identity has changed"},
		{"^%D: |was off, and came back on", "$1 reported power off, then on again"},
		{"^%D: |blinks", "$1 set the light to blink"},
		{"^%D: |identify light is off", "$1 turned the light off"},
		{"they were not read off together", "the devices did not report off at the same time"},
		{"^that is no proof: ", "not accepted as proof: "},
		{"^permission was withdrawn", "Haven withdrew the power-off"},
		{"^power command not permitted|: ", ""},
		{"^time is up$", "timed out"},
		{"it said off while the host lived on", "it reported off while the host was still running"},

		{"the power-down limit is 0: nothing is ever powered down", "fencing.limit is 0, so Haven powers nothing off"},
		{"%d of %d power-downs in %t are used", "$1 of $2 {power-off|power-offs} used within $3"},
		{"this power-down is already counted", "this power-off is already counted"},

		{"its watchdog is not armed|; if it is off, say so: haven fence confirm %s", ". If $1 is off, run: haven fence confirm $1"},
		{"if it is off, say so: haven fence confirm %s", ". If $1 is off, run: haven fence confirm $1"},
		{"its watchdog is fed: its beat on store %* moves, as %s reads it", "its watchdog will not fire, because $2 still sees its heartbeat on store $1"},
		{
			"its watchdog cannot be counted: its beat on store %* is of another boot, as %s reads it",
			"its watchdog gives no proof, because its heartbeat on store $1 is from another boot",
		},
		{"its watchdog is disarmed, by its beat on store %* as %s reads it", "its heartbeat on store $1 reports the watchdog disarmed"},
		{"its watchdog is disarmed, by its latest beat, on store %* as %s reads it", "its last heartbeat on store $1 reports the watchdog disarmed"},
		{"its watchdog cannot be counted: nothing says since when", "its watchdog gives no proof, because the time of its last heartbeat is not known"},
		{
			"its watchdog, armed with %t, cannot be counted: store %* is not read by anybody who can vouch for it",
			"its watchdog gives no proof, because no host can reliably read store $2",
		},
		{"its watchdog is armed with %t, and the proof by time is awaited", "waiting for its watchdog, which resets it within $1"},
		{
			"its armed watchdog must have fired: it promised to reset the host %t after its last life, which was %t ago or longer, and every store that it declared (%*) was read since and shows no newer beat",
			"its watchdog has reset it: no heartbeat for $2, and the watchdog fires after $1",
		},
	}
}

// foreignRules render text that drivers and other hosts wrote, in this version or an earlier one.
// Unlike the other rules, they are not tied to the source.
func foreignRules() []rule {
	return []rule{
		{"its GUID is the recorded one", "BMC identity verified"},
		{"its GUID is not the recorded one", "its GUID differs from the recorded one"},
		{"it has no recorded GUID, and never said on while the host lived", "it has no recorded GUID, and never reported on while the host was running"},
		{"it has no recorded GUID, and said on %t before, which is too long ago", "it has no recorded GUID, and last reported on $1 ago"},
		{"it said on %t before, while the host lived", "it reported on $1 earlier, while the host was running"},
		{"its GUID changed since it said on", "its GUID has changed since it reported on"},
		{
			"it said off at %s, and the host still lived on the same boot %t later: it is another host's device, or it lies",
			"it reported off at $1, but the host was still running $2 later, so it is faulty or belongs to another host",
		},
		{"or the board was replaced", "or the BMC was replaced"},
		{"the host shows life again", "the host is active again"},
		{"the host shows life", "the host is still active"},
		{"^a report or beat$", "it sent a report or a heartbeat"},
		{"its agent lives on the network", "its agent answers on the network"},
		{"this master has no fresh judgement of that boot that it can trust", "the master has no recent detector result for it"},
		{"the ledger does not ask for it any more", "it is no longer needed"},
		{"a device seems to be another host's", "a fence device may belong to another host"},
		{"a poison pill lies on", "a poison pill was written to"},
		{"no poison pill was left", "no poison pill was written"},
		{"no poison pill could be left", "no poison pill could be written"},
		{"the device still says on", "the device still reports on"},
		{"^off, asked for on", "was off; power-on sent"},
		{"context deadline exceeded", "timed out"},
		{"context canceled", "cancelled"},
		{"says that the host is off: %r", "confirmed that the host is off: $1"},
		{"says, and forces it, that the host is off: %r", "confirmed with --force that the host is off: $1"},
		{"readmits it: %r", "readmitted the host: $1"},

		{"^not at this moment: ", ""},
		{"^temporarily refused: ", ""},
		{"order is void", "the order is no longer valid"},
		{"was booted anew", "rebooted"},
		{"has said on since", "has since reported on"},
		{"the host was not watched", "the host was not observed"},
		{"its device is distrusted", "its fence device is not trusted"},
		{"it is shut off, and no process of it is left", "it is shut off and its process is gone"},
		{"whether it is gone cannot be told", "cannot confirm that it has stopped"},
		{"a write of it may still be under way", "one of its writes may still be pending"},
		{"an order for the VM is at work", "the VM is being started"},
		{"this host cannot treat VMs", "this host cannot remediate VMs"},
		{"it is not in trouble any more", "it has recovered"},
		{"this is boot %b, not %b", "the host has rebooted since"},
		{"the master says that the migration does not stand", "the master cancelled the migration"},
		{"of store %s it is not known here that it is lost: own beat read back: %s", "the host cannot confirm that it lost store $1"},
		{
			"a start of it is not known to be over; that is settled when it runs there, or the host boots anew",
			"an earlier start may still be in progress, until the VM runs there or the host reboots",
		},
		{"VM manager", "libvirt"},
		{"its VM manager", "libvirt"},
		{"the VM manager", "libvirt"},
	}
}
