package plain_test

import (
	"strings"
	"testing"
	"time"
	"unicode/utf8"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/plain"
)

const (
	vm1     = "11111111-2222-4333-8444-555555555555"
	unknown = "99999999-2222-4333-8444-555555555555"
	confirm = `haven fence confirm h2 --reason "how you know" --by NAME`

	unreachable = "level 1: bmc: not proved off: time is up: ipmi 10.0.0.2:623: read power: open session with suite 17: " +
		"device does not answer: context deadline exceeded (0 power commands in 18 sessions)"
	blocked = unreachable + "; its watchdog is not armed; if it is off, say so: " + confirm
)

func names(id haven.VMID) string { return map[haven.VMID]string{vm1: "vm1"}[id] }

var texts = [][2]string{
	{"fence-blocked: " + blocked, "Fencing failed: the BMC of h2 is unreachable. If h2 is off, run: " + confirm},
	{"all 1 VMs run again", "1 VM restarted"},
	{"closed: all 12 VMs run again", "Incident closed: 12 VMs restarted"},
	{"its GUID is the recorded one", "BMC identity verified"},
	{vm1 + " wrote to /vms/" + vm1 + "", "vm1 wrote to /vms/" + vm1},
	{
		"level 1: bmc: not proved off: device refuses the power command: log in: device refused the credentials (0 power commands in 1 sessions); " +
			"level 2: pdu: off, read 302ms apart, after 1 power commands in 1 sessions",
		`The BMC rejected the user name or password; fence device pdu reports "off"`,
	},
	{"pdu: not proved off: time is up: fence_apc exited with 3 (1 power commands in 2 sessions)", "Fence device pdu failed (fence_apc exited with 3)"},
	{
		"bmc: not proved off: permission was withdrawn (1 power commands in 2 sessions); permission was withdrawn: power command not permitted: the host shows life again: it is healthy",
		"The BMC had not reported off when Haven withdrew the power-off; Haven withdrew the power-off: the host is active again: it is healthy",
	},
	{"no word that it is not there from [h1 h3]", "Waiting for h1 and h3 to confirm that the VM is not running there"},
	{"seen running on [h1 h2]; stop the wrong one by hand", "Running on h1 and h2 at the same time. Stop the wrong copy by hand"},
	{"no longer held, capacity: after 2m5.112s", "Hold ended after 2 min 5 s (was: no host has enough capacity)"},
	{"h1 has no answer on h2: failed to connect; it is tried again", "h1 has no answer on h2: failed to connect; it is tried again"},

	// Names keep their case, and an operator's text is not touched.
	{"web was stopped by its user", "web was stopped by its user"},
	{"maria says that the host is off: all 1 VMs run again; 5m0s", "maria confirmed that the host is off: all 1 VMs run again; 5m0s"},
	{"maria disarmed recovery (proved dead (1m0s)); 'haven arm' ends it", "maria disarmed recovery (proved dead (1m0s)). To resume failover, run: haven arm"},
	{"text of a newer version", "text of a newer version"},
	{"", ""},
}

func TestText(t *testing.T) {
	for _, tt := range texts {
		if got := plain.Text(tt[0], names); got != tt[1] {
			t.Errorf("%s\n got %s\nwant %s", tt[0], got, tt[1])
		}
	}
}

func TestTypedValues(t *testing.T) {
	early := haven.Evidence{Kind: haven.EvidenceDisk, Detail: "too early to tell"}
	beat := haven.Evidence{Kind: haven.EvidenceAgentBeat, Store: "nfs1", Observer: "h1", Value: haven.No, Age: 3100 * time.Millisecond}
	power := haven.Evidence{Kind: haven.EvidencePower, Subject: "h2", Value: haven.No, Detail: "according to " + plain.Device("h2/bmc")}
	for _, tt := range [][2]string{
		{plain.Observation(early, nil), "Disk activity: too early to tell"},
		{plain.Evidence(beat), "Storage heartbeat on nfs1: stopped (seen by h1, 3 s ago)"},
		{plain.Observation(power, nil), "Power: off, according to the BMC"},
		{plain.Hold(haven.Hold{Reason: haven.HoldFenceBlocked, Detail: blocked}, nil), "Fencing failed: the BMC of h2 is unreachable. If h2 is off, run: " + confirm},
		{plain.Hold(haven.Hold{Reason: "of-tomorrow", Detail: "soon"}, nil), "soon"},
		{plain.Hold(haven.Hold{}, nil), ""},
		{plain.HoldAdvice(haven.HoldIOError, "h2", "a'b; c").String(), `Repair the storage, then run on h2: virsh resume 'a'\''b; c'`},
		{plain.Proof(haven.Proof{Kind: haven.ProofOperator, By: "maria", Detail: "proved dead"}), "Confirmed off by maria: proved dead"},
		{plain.Refusal("refused: start-vm: command rejected by the ledger: VM vm1 is not one that its user stopped", nil), "vm1 is already running, or about to be started"},
		{plain.Refusal("ask-move: command rejected by the ledger: VM "+vm1+" is on h2 already", names), "vm1 is already on h2"},
		{plain.Event("incident-opened", "h2", "", "failed: no heartbeat for 9 s, but its power is still on", nil), "h2 is presumed down: no heartbeat for 9 s, but its power is still on"},
		{plain.Event("fencing-over", "h2", "", "power-off over: "+unreachable, nil), "Fencing ended: the BMC of h2 is unreachable"},
		{plain.Event("vm-started", "h1", vm1, "vm1 on h1: started", names), "vm1 is running on h1"},
		{plain.Event("vm-started", "h1", vm1, "vm1 on h1: started found running", names), "vm1 is running on h1"},
		{plain.Event("vm-failed", "h1", vm1, "vm1 on h1: failed no such disk", nil), "vm1 did not start on h1: no such disk"},
		{plain.Event("operator-acted", "", vm1, "maria has vm1 tried again, because: proved dead", names), "maria asked to retry vm1 (reason: proved dead)"},
		{plain.Event("vm-held", "h1", vm1, "vm1: capacity", names), "vm1: no host has enough capacity"},
		{plain.Event("vm-moved", "h1", vm1, "proved dead runs on h1 now", func(haven.VMID) string { return "proved dead" }), "proved dead is now running on h1"},
		{plain.About("h2", "it is back after it was fenced in incident i1 (device); it is given no VMs until 'haven fence release h2'", nil), "h2 is back after fencing (incident i1), and gets no VMs until you run: haven fence release h2 --reason WHY"},
		{plain.Count(1, "VM") + ", " + plain.Count(0, "VM") + ", " + plain.Count(2, "copy") + ", " + plain.Count(2, "day"), "1 VM, 0 VMs, 2 copies, 2 days"},
		{plain.List([]haven.HostID{"a", "b", "c"}), "a, b and c"},
	} {
		if tt[0] != tt[1] {
			t.Errorf("\n got %s\nwant %s", tt[0], tt[1])
		}
	}
}

func TestDuration(t *testing.T) {
	for stored, want := range map[string]string{
		"-400ms": "0 s", "300ms": "under 1 s", "43.049s": "43 s", "59.6s": "1 min", "2m5s": "2 min 5 s", "9m59.7s": "10 min",
		"25m2s": "25 min", "1h": "1 h", "3h5m10s": "3 h 5 min", "50h": "2 days",
	} {
		if d, err := time.ParseDuration(stored); err != nil || plain.Duration(d) != want {
			t.Errorf("%s: got %q, want %q (%v)", stored, plain.Duration(d), want, err)
		}
	}
}

func FuzzText(f *testing.F) {
	for _, tt := range texts {
		for cut := 0; cut < len(tt[0]); cut += 7 {
			f.Add(tt[0][:cut])
			f.Add(tt[0][cut:])
		}
	}
	for _, odd := range []string{"%", "$1 {a|b}", "\x00", "\xff(", "(((", ": : ", "^", "vm1:", strings.Repeat("held, capacity: ", 1000), strings.Repeat("has ", 4000)} {
		f.Add(odd)
	}
	f.Fuzz(func(t *testing.T, s string) {
		for _, got := range []string{
			plain.Text(s, names), plain.About(s, s, nil), plain.Refusal(s, names), plain.Sentence(s),
			plain.Hold(haven.Hold{Reason: haven.HoldFenceBlocked, Detail: s}, nil), plain.HoldAdvice(s, haven.HostID(s), s).String(),
			plain.Event("incident-opened", "h2", "", s, nil), plain.Event("vm-held", "h2", vm1, "vm1"+s, names),
			plain.Evidence(haven.Evidence{Kind: haven.EvidencePower, Detail: s}), plain.Proof(haven.Proof{Detail: s}),
		} {
			if utf8.ValidString(s) && !utf8.ValidString(got) {
				t.Errorf("%q became invalid UTF-8: %q", s, got)
			}
		}
	})
}

// BenchmarkHolds renders the holds of 4 000 VMs.
func BenchmarkHolds(b *testing.B) {
	h := haven.Hold{Reason: haven.HoldCapacity, Detail: "h1: 512 MiB free, 1024 needed; h2: it is proved dead; h3: a VM that it is kept apart from is there, group db; and 197 more hosts"}
	for b.Loop() {
		for range 4000 {
			plain.Hold(h, names)
		}
	}
}
