package firmwaresync

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/agent/host/vms/firmware"
	"github.com/haven-ha/haven/internal/api/peer"
)

// rig is one VM with real TPM state files, and a master that keeps the digest.
type rig struct {
	t    *testing.T
	r    Replicator
	vm   VM
	dir  string
	keys firmware.Keys
	now  time.Time
	down bool
	sent []peer.FirmwareUpdate
}

func newRig(t *testing.T) *rig {
	g := &rig{t: t, keys: firmware.Keys{bytes.Repeat([]byte("a"), 32)}, now: time.Unix(1, 0)}
	g.vm.ID, g.vm.State = "11111111-2222-4333-8444-555555555555", haven.VMRunning
	g.dir = filepath.Join(t.TempDir(), "swtpm", string(g.vm.ID), "tpm2")
	g.r = Replicator{
		Store: &firmware.Store{}, Log: slog.New(slog.DiscardHandler),
		Locate: func(context.Context, haven.VMID) (firmware.Location, error) {
			return firmware.Location{TPMDir: g.dir}, nil
		},
		Send: func(_ context.Context, u peer.FirmwareUpdate) error {
			if g.down || u.Replaces != g.vm.Digest {
				return errors.New("refused")
			}
			g.sent, g.vm.Digest = append(g.sent, u), u.Digest
			return nil
		},
	}
	g.write("first secret")
	return g
}

func (g *rig) write(text string) {
	blob := append(binary.BigEndian.AppendUint32([]byte{2, 1, 0, 10, 0, 0}, uint32(10+len(text))), text...)
	if err := errors.Join(os.MkdirAll(g.dir, 0o700), os.WriteFile(filepath.Join(g.dir, "tpm2-00.permall"), blob, 0o600)); err != nil {
		g.t.Fatal(err)
	}
}

// expect runs some rounds and checks how many updates they bring.
func (g *rig) expect(what string, rounds, updates int) {
	g.t.Helper()
	before := len(g.sent)
	for range rounds {
		g.now = g.now.Add(Interval)
		g.r.Round(g.t.Context(), g.now, []VM{g.vm}, g.keys)
	}
	if got := len(g.sent) - before; got != updates {
		g.t.Fatalf("%s: %d updates, want %d", what, got, updates)
	}
}

func (g *rig) last() peer.FirmwareUpdate { return g.sent[len(g.sent)-1] }

func TestChangesAreSentOnce(t *testing.T) {
	g := newRig(t)
	g.expect("at first", 1, 1)
	if _, err := g.keys.Open(g.vm.ID, g.last().Data); err != nil || bytes.Contains(g.last().Data, []byte("secret")) {
		t.Errorf("the copy is in clear, or does not open: %v", err)
	}
	g.expect("unchanged", 3, 0)
	g.write("other secret")
	g.expect("changed", 1, 1)
	g.down = true
	g.write("third secret")
	g.expect("without a master", 2, 0)
	g.down = false
	g.expect("with a master again", 1, 1)
	g.keys = firmware.Keys{bytes.Repeat([]byte("b"), 32), g.keys[0]}
	if g.expect("with a new key", 1, 1); g.last().KeyID != g.keys.PrimaryID() {
		t.Errorf("sealed with key %s", g.last().KeyID)
	}
	g.vm.Digest = "of a restored backup"
	g.expect("after a restore", 1, 1)
}

func TestUnreadableStateOutdatesTheCopy(t *testing.T) {
	for state, updates := range map[haven.VMState]int{haven.VMRunning: 1, haven.VMShutOff: 0} {
		g := newRig(t)
		g.expect("at first", 1, 1)
		if err := os.RemoveAll(g.dir); err != nil {
			t.Fatal(err)
		}
		g.vm.State = state
		g.expect("for a moment", 2, 0)
		if g.expect(string(state), 2, updates); (g.last().Problem != "") != (updates == 1) {
			t.Errorf("%s: problem %q", state, g.last().Problem)
		}
		g.expect("later", 5, 0)
		g.write("first secret")
		g.expect("readable again", 1, updates)
	}
}

func TestArrivingVMIsNotReadBeforeItRuns(t *testing.T) {
	g := newRig(t)
	g.vm.State = haven.VMIncoming
	g.expect("arriving", 2, 0)
	g.vm.State = haven.VMRunning
	g.expect("running", 1, 1)
}
