package libvirt

import (
	"fmt"
	"os"
	"strings"
	"testing"

	lv "github.com/digitalocean/go-libvirt"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/plain"
)

// states are all pairs of state and reason that libvirt documents, in the names and
// the order of libvirt-domain.h, with the number that the client library gives the
// last reason of each state.
var states = []struct {
	state   lv.DomainState
	name    string
	last    int
	reasons []string
}{
	{lv.DomainRunning, "running", int(lv.DomainRunningPostcopyFailed), []string{
		"unknown", "booted", "migrated", "restored", "from snapshot", "unpaused", "migration canceled", "save canceled", "wakeup", "crashed", "postcopy", "postcopy failed",
	}},
	{lv.DomainBlocked, "blocked", int(lv.DomainBlockedUnknown), []string{"unknown"}},
	{lv.DomainPaused, "paused", int(lv.DomainPausedAPIError), []string{
		"unknown", "user", "migration", "save", "dump", "ioerror", "watchdog", "from snapshot", "shutting down", "snapshot", "crashed", "starting up", "postcopy", "postcopy failed", "api error",
	}},
	{lv.DomainShutdown, "shutdown", int(lv.DomainShutdownUser), []string{"unknown", "user"}},
	{lv.DomainShutoff, "shutoff", int(lv.DomainShutoffDaemon), []string{
		"unknown", "shutdown", "destroyed", "crashed", "migrated", "saved", "failed", "from snapshot", "daemon",
	}},
	{lv.DomainCrashed, "crashed", int(lv.DomainCrashedPanicked), []string{"unknown", "panicked"}},
	{lv.DomainPmsuspended, "pmsuspended", int(lv.DomainPmsuspendedUnknown), []string{"unknown"}},
}

// P5: a state that a future libvirt adds counts as present.
func TestUnknownStatesCountAsPresent(t *testing.T) {
	for _, s := range []int32{0, 8, 99, -1} {
		if got, _ := stateOf(lv.DomainState(s), 0, true); got != haven.VMUnknown || !got.Present() {
			t.Errorf("state %d is %s", s, got)
		}
	}
	for _, reason := range []int32{-1, 15, 99} {
		if state, reasonText := stateOf(lv.DomainPaused, reason, true); (haven.VMInfo{State: state, Reason: reasonText}).StateClass() != haven.ClassPaused {
			t.Errorf("a pause for reason %d is not left alone", reason)
		}
	}
}

// The table in docs/reference/vm-states.md must match the code for every state and reason.
func TestDocumentedStateTableMatchesTheCode(t *testing.T) {
	const page, begin, end = "../../docs/reference/vm-states.md", "<!-- begin standings -->\n", "<!-- end standings -->"
	var rows strings.Builder
	rows.WriteString("| libvirt state | libvirt reason | Shown as | Class |\n|---|---|---|---|\n")
	row := func(s, reasons string, state haven.VMState, class haven.StateClass) {
		fmt.Fprintf(&rows, "| %s | %s | `%s` | *%s* |\n", s, reasons, state, class)
	}
	for _, s := range states {
		if s.last != len(s.reasons)-1 {
			t.Errorf("%s has reasons up to %d, the page %d of them", s.name, s.last, len(s.reasons))
		}
		var order []haven.StateClass
		by, shownAs := map[haven.StateClass][]string{}, map[haven.StateClass]haven.VMState{}
		for i, reason := range s.reasons {
			state, reasonText := stateOf(s.state, int32(i), s.state != lv.DomainShutoff && s.state != lv.DomainCrashed)
			class := haven.VMInfo{State: state, Reason: reasonText}.StateClass()
			if by[class] == nil {
				order = append(order, class)
			}
			by[class], shownAs[class] = append(by[class], reason), state
		}
		for _, class := range order {
			row(s.name, strings.Join(by[class], ", "), shownAs[class], class)
		}
	}
	state, reasonText := stateOf(lv.DomainCrashed, 1, true)
	row("crashed, still active", "any", state, haven.VMInfo{State: state, Reason: reasonText}.StateClass())

	data, err := os.ReadFile(page)
	if err != nil {
		t.Fatal(err)
	}
	_, rest, _ := strings.Cut(string(data), begin)
	got, _, found := strings.Cut(rest, end)
	if !found || got != rows.String() {
		t.Errorf("%s has\n%s\nwant\n%s", page, got, rows.String())
	}
}

// Every state and reason has a next step, which is one that libvirt and QEMU accept in that state.
// TestLabNextStepsWork follows those that a guest can bring about.
func TestEveryStateHasANextStep(t *testing.T) {
	const (
		resume  = "virsh resume db"
		restart = "haven vm shutdown --force db && haven vm start db"
		start   = "haven vm start db"
		job     = "virsh domjobinfo db"
	)
	want := map[string]string{ // by "state/reason", or else by state
		"running": "", "running/postcopy failed": job, "blocked": "", "shutdown": "",
		"paused/user": resume, "paused/from snapshot": resume, "paused/ioerror": resume, "paused/api error": resume,
		"paused/save": resume, "paused/dump": resume, "paused/snapshot": resume,
		"paused/unknown": restart, "paused/crashed": restart, "paused/shutting down": restart, "paused/starting up": restart,
		"paused/migration": job, "paused/postcopy": job, "paused/postcopy failed": job,
		"paused/watchdog": "virsh reset db && virsh resume db",
		"pmsuspended":     "virsh dompmwakeup db",
		"shutoff":         start, "shutoff/migrated": "haven vms", "crashed": start,
	}
	check := func(name string, s lv.DomainState, reason int, active bool, command string) {
		state, reasonText := stateOf(s, int32(reason), active)
		got := plain.StateAdvice(haven.VMInfo{Name: "db", State: state, Reason: reasonText}, "h1")
		if got.Command != command || (got.Text == "") != (command == "") {
			t.Errorf("%s: got %q, want the command %q", name, got, command)
		}
	}
	for _, s := range states {
		for i, reason := range s.reasons {
			name := s.name + "/" + reason
			command, found := want[name]
			if !found {
				command, found = want[s.name]
			}
			if !found {
				t.Errorf("%s has no expected step", name)
			}
			check(name, s.state, i, s.state != lv.DomainShutoff && s.state != lv.DomainCrashed, command)
		}
	}
	check("crashed and preserved", lv.DomainCrashed, int(lv.DomainCrashedPanicked), true, restart)
	check("no state", lv.DomainNostate, 0, true, "virsh domstate --reason db")
	check("a new reason for a pause", lv.DomainPaused, 99, true, resume)
}
