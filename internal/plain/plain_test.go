package plain_test

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/plain"
)

const (
	vm1     = "11111111-2222-4333-8444-555555555555"
	unknown = "99999999-2222-4333-8444-555555555555"
)

func names(id haven.VMID) string { return map[haven.VMID]string{vm1: "vm1"}[id] }

func TestTypedValues(t *testing.T) {
	early := haven.Evidence{Kind: haven.EvidenceDisk, Detail: "too early to tell"}
	heartbeat := haven.Evidence{Kind: haven.EvidenceAgentHeartbeat, Store: "nfs1", Observer: "h1", Value: haven.No, Age: 3100 * time.Millisecond}
	power := haven.Evidence{Kind: haven.EvidencePower, Subject: "h2", Value: haven.No, Detail: "according to " + plain.Device("h2/bmc")}
	for _, tt := range [][2]string{
		{plain.Observation(early, nil), "Disk activity: too early to tell"},
		{plain.Evidence(heartbeat), "Storage heartbeat on nfs1: stopped (seen by h1, 3 s ago)"},
		{plain.Observation(power, nil), "Power: off, according to the BMC"},
		{plain.Hold(haven.Hold{Reason: "of-tomorrow", Detail: "soon"}, nil), "Soon"},
		{plain.Hold(haven.Hold{}, nil), ""},
		{plain.HoldAdvice(haven.HoldIOError, "h2", "a'b; c").String(), `Repair the storage, or free space on it. If you have to mount it again, the VM must be powered off and started instead. Otherwise run on h2: virsh resume 'a'\''b; c'`},
		{plain.Proof(haven.Proof{Kind: haven.ProofOperator, By: "maria", Detail: "proved dead"}), "Confirmed off by maria: proved dead"},
		{plain.Count(1, "VM") + ", " + plain.Count(0, "VM") + ", " + plain.Count(2, "copy") + ", " + plain.Count(2, "day"), "1 VM, 0 VMs, 2 copies, 2 days"},
		{plain.Hold(haven.Hold{Reason: haven.HoldFenceBlocked, Detail: "the BMC is busy"}, nil), "Fencing failed: the BMC is busy"},
		{plain.Hold(haven.Hold{Reason: haven.HoldMaybeElsewhere, Detail: "no word from [h1] for 5m0s"}, nil), "No word from [h1] for 5m0s"},
		{plain.Names(names).ReplaceUUIDs(vm1 + " wrote to /vms/" + vm1 + " (" + vm1 + "), not " + unknown), "vm1 wrote to /vms/" + vm1 + " (vm1), not " + unknown},
		{plain.ProofAnnouncement(haven.Proof{Kind: haven.ProofOperator, Host: "h2", By: "maria", Detail: "unplugged"}), "h2 is confirmed off by maria (reason: unplugged)"},
		{plain.ProofAnnouncement(haven.Proof{Kind: haven.ProofPowerOff, Host: "h2"}), "h2 is confirmed off"},
		{plain.ProofAnnouncement(haven.Proof{Kind: haven.ProofReboot, Host: "h2"}), "h2 has rebooted"},
		{plain.StartOutcome("web", "h1", haven.OrderReport{Status: haven.OrderFailed, Detail: "no such disk"}), "web did not start on h1: no such disk"},
		{plain.Error(fmt.Errorf("stop: %w", context.DeadlineExceeded)), "stop: timed out"},
		{plain.ListAtMost([]string{"a", "b", "c", "d"}, 2), "a, b and 2 more"},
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
