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

// fixture is one VM with real TPM state files, and a master that keeps the digest.
type fixture struct {
	t          *testing.T
	replicator Replicator
	vm         VM
	dir        string
	keys       firmware.Keys
	now        time.Time
	down       bool
	sent       []peer.FirmwareUpdate
}

func newFixture(t *testing.T) *fixture {
	f := &fixture{t: t, keys: firmware.Keys{bytes.Repeat([]byte("a"), 32)}, now: time.Unix(1, 0)}
	f.vm.ID, f.vm.State = "11111111-2222-4333-8444-555555555555", haven.VMRunning
	f.dir = filepath.Join(t.TempDir(), "swtpm", string(f.vm.ID), "tpm2")
	f.replicator = Replicator{
		Store: &firmware.Store{}, Log: slog.New(slog.DiscardHandler),
		Locate: func(context.Context, haven.VMID) (firmware.Location, error) {
			return firmware.Location{TPMDir: f.dir}, nil
		},
		Send: func(_ context.Context, u peer.FirmwareUpdate) error {
			if f.down || u.Replaces != f.vm.Digest {
				return errors.New("refused")
			}
			f.sent, f.vm.Digest = append(f.sent, u), u.Digest
			return nil
		},
	}
	f.write("first secret")
	return f
}

func (f *fixture) write(text string) {
	blob := append(binary.BigEndian.AppendUint32([]byte{2, 1, 0, 10, 0, 0}, uint32(10+len(text))), text...)
	if err := errors.Join(os.MkdirAll(f.dir, 0o700), os.WriteFile(filepath.Join(f.dir, "tpm2-00.permall"), blob, 0o600)); err != nil {
		f.t.Fatal(err)
	}
}

// expect runs some rounds and checks how many updates they bring.
func (f *fixture) expect(what string, rounds, updates int) {
	f.t.Helper()
	before := len(f.sent)
	for range rounds {
		f.now = f.now.Add(Interval)
		f.replicator.Round(f.t.Context(), f.now, []VM{f.vm}, f.keys)
	}
	if got := len(f.sent) - before; got != updates {
		f.t.Fatalf("%s: %d updates, want %d", what, got, updates)
	}
}

func (f *fixture) last() peer.FirmwareUpdate { return f.sent[len(f.sent)-1] }

func TestChangesAreSentOnce(t *testing.T) {
	f := newFixture(t)
	f.expect("at first", 1, 1)
	if _, err := f.keys.Open(f.vm.ID, f.last().Data); err != nil || bytes.Contains(f.last().Data, []byte("secret")) {
		t.Errorf("the copy is in clear, or does not open: %v", err)
	}
	f.expect("unchanged", 3, 0)
	f.write("other secret")
	f.expect("changed", 1, 1)
	f.down = true
	f.write("third secret")
	f.expect("without a master", 2, 0)
	f.down = false
	f.expect("with a master again", 1, 1)
	f.keys = firmware.Keys{bytes.Repeat([]byte("b"), 32), f.keys[0]}
	if f.expect("with a new key", 1, 1); f.last().KeyID != f.keys.PrimaryID() {
		t.Errorf("sealed with key %s", f.last().KeyID)
	}
	f.vm.Digest = "of a restored backup"
	f.expect("after a restore", 1, 1)
}

func TestUnreadableStateOutdatesTheCopy(t *testing.T) {
	for state, updates := range map[haven.VMState]int{haven.VMRunning: 1, haven.VMShutOff: 0} {
		f := newFixture(t)
		f.expect("at first", 1, 1)
		if err := os.RemoveAll(f.dir); err != nil {
			t.Fatal(err)
		}
		f.vm.State = state
		f.expect("for a moment", 2, 0)
		if f.expect(string(state), 2, updates); (f.last().Problem != "") != (updates == 1) {
			t.Errorf("%s: problem %q", state, f.last().Problem)
		}
		f.expect("later", 5, 0)
		f.write("first secret")
		f.expect("readable again", 1, updates)
	}
}

func TestArrivingVMIsNotReadBeforeItRuns(t *testing.T) {
	f := newFixture(t)
	f.vm.State = haven.VMIncoming
	f.expect("arriving", 2, 0)
	f.vm.State = haven.VMRunning
	f.expect("running", 1, 1)
}

func TestCopyFromBeforeTheUpgradeIsDatedOnce(t *testing.T) {
	f := newFixture(t)
	f.replicator.Reading = func(s firmware.State) haven.FirmwareReading { return haven.FirmwareReading{Boot: "b", Sum: s.Sum()} }
	f.expect("at first", 1, 1)
	if f.last().Read.Boot != "" {
		t.Errorf("an older master would refuse %+v", f.last().Read)
	}
	f.vm.Date, f.vm.LacksDate = true, true
	f.expect("after the upgrade", 3, 1)
	if f.last().Read.Sum == 0 {
		t.Error("the copy has no checksum")
	}
	f.vm.LacksDate = false
	f.expect("afterwards", 60, 0)
}

func TestUnprotectedVMThatIsOffIsLookedAtRarely(t *testing.T) {
	f := newFixture(t)
	f.vm.Unprotected = true
	f.expect("at first", 1, 1)
	f.write("last secret")
	f.vm.State = haven.VMShutOff
	f.expect("at its stop", 1, 1)
	f.write("replaced secret")
	f.expect("while it is off", 50, 0)
	f.expect("after a minute", 10, 1)
}
