package historysync

import (
	"bytes"
	"context"
	"errors"
	"log/slog"
	"slices"
	"testing"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/agent/host/vms/firmware"
	"github.com/haven-ha/haven/internal/api/peer"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/pki/seal"
	"github.com/haven-ha/haven/vmrestart"
)

const vmID = haven.VMID("11111111-2222-4333-8444-555555555555")

func testKeys() firmware.Keys { return firmware.Keys{bytes.Repeat([]byte{1}, 32)} }

func sample() vmrestart.History {
	return vmrestart.History{
		Snapshots:   []vmrestart.HistoryEntry{{Name: "monday", XML: "s3cret", Current: true}},
		Checkpoints: []vmrestart.HistoryEntry{{Name: "full", XML: "s3cret"}},
	}
}

// host puts a Syncer between a real ledger and a libvirt whose calls can fail on demand. The lab
// tests cover libvirt itself.
type host struct {
	*Syncer
	t     *testing.T
	state *ledger.State
	now   time.Time

	local                         vmrestart.History
	stamp                         vmrestart.HistoryStamp
	crashed                       bool
	fetches                       int
	fetchErr, saveErr, restoreErr error
}

// replicated returns a host whose VM has the sample history, also in the ledger.
func replicated(t *testing.T) *host {
	h := &host{t: t, state: ledger.New("c"), now: time.Now(), local: sample()}
	h.state.Generation, h.state.Level = 1, ledger.MinLevel
	h.state.VMs[vmID] = &ledger.VM{ID: vmID, LastHost: "a"}
	h.startAgent("a", "boot1")
	h.wantSynced(sample())
	return h
}

func (h *host) startAgent(id haven.HostID, boot haven.BootID) {
	h.Syncer = &Syncer{Host: id, Boot: boot, Libvirt: h, Master: h, Keys: testKeys, Log: slog.New(slog.DiscardHandler)}
}

func (h *host) vm() *ledger.VM { return h.state.VMs[vmID] }

func (h *host) round() {
	h.now = h.now.Add(maxBackoff)
	h.Round(h.t.Context(), h.now, []haven.VMInfo{{ID: vmID, State: haven.VMRunning}})
}

func (h *host) wantSynced(want vmrestart.History) {
	h.t.Helper()
	h.round()
	saved, err := Open(testKeys(), vmID, h.vm().SnapshotMetadata.Data)
	if err != nil || !saved.Equal(want) || !h.local.Equal(want) || h.vm().SnapshotMetadata.Problem != "" {
		h.t.Fatalf("libvirt has %v and the ledger %v (%v, %q), want %v", h.local, saved, err, h.vm().SnapshotMetadata.Problem, want)
	}
}

func (h *host) Fetch(context.Context, haven.VMID) (peer.HistoryAnswer, error) {
	h.fetches++
	return peer.HistoryAnswer{Copy: h.vm().SnapshotMetadata, LastHost: h.vm().LastHost}, h.fetchErr
}

func (h *host) Save(_ context.Context, u peer.HistoryUpdate) error {
	if h.saveErr != nil {
		return h.saveErr
	}
	return h.state.Apply(ledger.SaveHistory{VM: u.VM, Host: h.Host, Copy: u.Copy}, ledger.Position{})
}

func (h *host) HistoryStamp(string) vmrestart.HistoryStamp { return h.stamp }

func (h *host) Job(context.Context, haven.VMID) (string, error) { return "", nil }

func (h *host) History(context.Context, haven.VMID) (vmrestart.History, error) { return h.local, nil }

func (h *host) RestoreHistory(_ context.Context, _ haven.VMID, saved vmrestart.History, _ bool) error {
	if h.restoreErr == nil {
		h.local.Snapshots = slices.Compact(slices.Concat(saved.Snapshots, h.local.Snapshots))
		h.local.Checkpoints = slices.Compact(slices.Concat(saved.Checkpoints, h.local.Checkpoints))
	}
	return h.restoreErr
}

func (h *host) DetachSnapshots(context.Context, haven.VMID, []vmrestart.HistoryEntry) error {
	h.local.Snapshots = nil
	return nil
}

func (h *host) RepairCheckpoints(context.Context, haven.VMID) (broken, valid int, err error) {
	if h.crashed {
		broken, h.local.Checkpoints, h.crashed = len(h.local.Checkpoints), nil, false
	}
	return broken, len(h.local.Checkpoints), nil
}

func TestUnchangedVMCostsNothing(t *testing.T) {
	h := replicated(t)
	if h.round(); h.fetches != 1 {
		t.Errorf("%d calls to the master", h.fetches)
	}
	h.startAgent("a", "boot1")
	if h.round(); h.vm().SnapshotMetadata.Revision != 1 {
		t.Error("a restarted agent saved the same metadata again")
	}
}

func TestDeletionWhileAgentIsStoppedIsReplicated(t *testing.T) {
	h := replicated(t)
	h.local = vmrestart.History{}
	h.startAgent("a", "boot1")
	h.wantSynced(vmrestart.History{})
}

func TestRebootedHostRestoresOnlyLostMetadata(t *testing.T) {
	h := replicated(t)
	h.local = vmrestart.History{} // reinstalled
	h.startAgent("a", "boot2")
	h.wantSynced(sample())
	h.local.Snapshots = nil // deleted just before the reboot
	h.startAgent("a", "boot3")
	h.wantSynced(vmrestart.History{Checkpoints: sample().Checkpoints})
}

func TestFailedRestoreKeepsTheCopy(t *testing.T) {
	h := replicated(t)
	h.vm().LastHost, h.vm().SnapshotMetadata.Holder = "b", ""
	h.local, h.restoreErr = vmrestart.History{}, errors.New("disk full")
	h.startAgent("b", "boot1")
	if h.round(); h.vm().SnapshotMetadata.Problem != "disk full" {
		t.Errorf("the problem is %q", h.vm().SnapshotMetadata.Problem)
	}
	h.restoreErr = nil
	h.wantSynced(sample())
}

func TestFailedMigrationKeepsSnapshots(t *testing.T) {
	for _, restoreErr := range []error{nil, haven.ErrUnavailable} {
		for _, agentDies := range []bool{false, true} {
			h, failure := replicated(t), errors.New("target is gone")
			h.restoreErr = restoreErr
			_, err := h.Migrate(t.Context(), vmID, func() error {
				if h.round(); len(h.local.Snapshots) > 0 {
					t.Error("the VM migrates with snapshots")
				}
				return failure
			})
			if !errors.Is(err, failure) || restoreErr == nil && !h.local.Equal(sample()) {
				t.Errorf("Migrate() = %v, and libvirt has %v", err, h.local)
			}
			if h.restoreErr = nil; agentDies {
				h.startAgent("a", "boot1")
			}
			h.wantSynced(sample())
		}
	}
}

func TestSnapshotsStayWithoutACopy(t *testing.T) {
	h, migrated := replicated(t), false
	migrate := func() error { migrated = true; return nil }
	h.saveErr = haven.ErrNotMaster
	if _, err := h.Migrate(t.Context(), vmID, migrate); !errors.Is(err, h.saveErr) || migrated || !h.local.Equal(sample()) {
		t.Errorf("without a master: %v, migrated %v, libvirt has %v", err, migrated, h.local)
	}
	h.fetchErr = haven.ErrNotFound
	if _, err := h.Migrate(t.Context(), vmID, migrate); err != nil || !migrated || !h.local.Equal(sample()) {
		t.Errorf("with a VM that the ledger lacks: %v, migrated %v, libvirt has %v", err, migrated, h.local)
	}
}

func TestChangesAroundAMigrationAreKept(t *testing.T) {
	h, late := replicated(t), []vmrestart.HistoryEntry{{Name: "late"}}
	if restore, err := h.Migrate(t.Context(), vmID, func() error { h.local.Checkpoints = late; return nil }); !restore || err != nil {
		t.Fatalf("Migrate() = %v, %v", restore, err)
	}
	h.local = vmrestart.History{}
	h.startAgent("b", "boot1")
	if err := h.Receive(t.Context(), vmID, "db"); err != nil || len(h.local.Snapshots) != 1 {
		t.Fatalf("Receive() = %v, and libvirt has %v", err, h.local)
	}
	h.local.Snapshots = nil // deleted before the ledger knows the new host
	h.round()
	h.vm().LastHost = "b"
	h.wantSynced(vmrestart.History{Checkpoints: late})
}

func TestCrashIsReportedUntilTheNextCheckpoint(t *testing.T) {
	h := replicated(t)
	h.crashed, h.stamp.Process, h.saveErr = true, 2, haven.ErrNotMaster
	h.round()
	h.saveErr = nil
	if h.wantSynced(vmrestart.History{Snapshots: sample().Snapshots}); !h.vm().SnapshotMetadata.NeedsFullBackup {
		t.Error("no full backup is asked for")
	}
	h.local, h.stamp.Checkpoints = sample(), 1
	if h.wantSynced(sample()); h.vm().SnapshotMetadata.NeedsFullBackup {
		t.Error("a full backup is still asked for")
	}
}

func TestCopyNeedsItsKeyAndVM(t *testing.T) {
	data := replicated(t).vm().SnapshotMetadata.Data
	if _, err := Open(firmware.Keys{make([]byte, 32)}, vmID, data); !errors.Is(err, seal.ErrUnknownKey) {
		t.Errorf("with another key: %v", err)
	}
	if _, err := Open(testKeys(), "other", data); err == nil {
		t.Error("it opens for another VM")
	}
}
