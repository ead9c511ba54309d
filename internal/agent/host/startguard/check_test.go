package startguard

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/agent/core/inventory"
	"github.com/haven-ha/haven/internal/agent/host/vms/firmware"
	"github.com/haven-ha/haven/internal/api/peer"
	"github.com/haven-ha/haven/internal/config"
	"github.com/haven-ha/haven/internal/daemon/hook"
	"github.com/haven-ha/haven/internal/recovery"
	"github.com/haven-ha/haven/internal/sys/diskid"
)

type orders struct{ Orders }

func (orders) CallsLibvirtFor(id haven.VMID) ([]byte, bool) { return nil, id == "ordered" }

func (orders) MayResume(haven.VMID) bool { return false }
func (orders) WritableDisksOf(context.Context, []byte) ([]haven.WritableDisk, error) {
	return nil, nil
}

func (orders) FirmwareKeys() firmware.Keys { return firmware.Keys{make([]byte, 32)} }

func sealedFirmware(t *testing.T) firmware.Sealed {
	t.Helper()
	sealed, err := orders{}.FirmwareKeys().Seal("db", firmware.State{})
	if err != nil {
		t.Fatal(err)
	}
	return sealed
}

func newGuard(mode config.GuardMode) *Guard {
	cfg := config.Default(config.ProfileNormal)
	cfg.Restart.StartGuard = mode
	host := &Host{
		Saved: hook.GuardState{Protected: []haven.VMID{"db", "ordered"}},
		Drain: func(func(hook.Record) error) error { return nil },
	}
	return New(Deps{
		Host: "a", Boot: "a1", Config: config.NewLive(cfg), Hook: host,
		Log: slog.New(slog.DiscardHandler), Inventory: inventory.NewWatcher(nil, "a", "a1"), Orders: orders{}, Peers: peer.New("a", nil),
		Master: func() (haven.HostID, bool) { return "a", true },
	})
}

func TestStartCheckFollowsModeAndMasterAnswers(t *testing.T) {
	const enforce, warn = config.GuardEnforce, config.GuardWarn
	sealed := sealedFirmware(t)
	otherDisk := []byte("<domain><devices><disk><source file='/srv/old.img'/></disk></devices></domain>")
	for name, tt := range map[string]struct {
		mode  config.GuardMode
		start hook.StartRequest
		// answers are the master's replies: y allows, n refuses, f sends firmware state, u is unavailable, e is another
		// error, h hangs. The last one repeats.
		answers         string
		refused, warned bool
	}{
		"conflict":           {warn, hook.StartRequest{VM: "db"}, "n", true, false},
		"conflict, then cut": {warn, hook.StartRequest{VM: "db"}, "nh", true, false},
		"just stopped":       {enforce, hook.StartRequest{VM: "db"}, "nny", false, false},
		"election":           {enforce, hook.StartRequest{VM: "db"}, "eeeeeeeey", false, false},
		"no answer":          {enforce, hook.StartRequest{VM: "db"}, "h", true, false},
		"election, conflict": {warn, hook.StartRequest{VM: "db"}, "uuuuuuuun", true, false},
		"no master":          {warn, hook.StartRequest{VM: "db"}, "u", false, true},
		"firmware":           {enforce, hook.StartRequest{VM: "db"}, "fu", false, false},
		"firmware, conflict": {enforce, hook.StartRequest{VM: "db"}, "fn", true, false},
		"unprotected":        {enforce, hook.StartRequest{VM: "other"}, "h", false, false},
		"maybe a migration":  {enforce, hook.StartRequest{VM: "db", MayBeIncomingMigration: true}, "u", true, false},
		"Haven's own":        {enforce, hook.StartRequest{VM: "ordered"}, "", false, false},
		"ordered, old disk":  {enforce, hook.StartRequest{VM: "ordered", XML: otherDisk}, "n", true, false},
		"ordered, but saved": {enforce, hook.StartRequest{VM: "ordered", Name: "saved"}, "n", true, false},
		"override":           {enforce, hook.StartRequest{VM: "db", Override: true}, "n", false, false},
		"off":                {config.GuardOff, hook.StartRequest{VM: "db"}, "", false, false},
	} {
		synctest.Test(t, func(t *testing.T) {
			g, calls, warned, began := newGuard(tt.mode), 0, false, time.Now()
			g.d.Hook.PlaceFirmware = func(context.Context, []byte, firmware.State) error { return nil }
			g.d.Hook.HasSavedMemory = func(name string) bool { return name == "saved" }
			g.d.Publish = func(recovery.Notice) { warned = true }
			g.d.Peers.Claim.Serve = func(ctx context.Context, _ haven.HostID, _ peer.ClaimRequest) (a peer.ClaimAnswer, err error) {
				switch calls++; tt.answers[min(calls, len(tt.answers))-1] {
				case 'n':
					a.Refusal = "no"
				case 'f':
					a.Firmware = sealed.Data
				case 'u':
					err = haven.ErrUnavailable
				case 'e':
					err = haven.ErrNotFound
				case 'h':
					<-ctx.Done()
					err = ctx.Err()
				}
				return a, err
			}
			if err := g.Check(t.Context(), tt.start); (err != nil) != tt.refused || warned != tt.warned || time.Since(began) >= hook.Timeout {
				t.Errorf("%s: %v after %s; warned: %t", name, err, time.Since(began), warned)
			}
		})
	}
}

// The master relies on a host's guard only if the hook is called and has the list.
func TestEnforcedIsReportedOnlyIfTrue(t *testing.T) {
	for _, tt := range []struct{ save, test error }{{}, {save: os.ErrInvalid}, {test: os.ErrNotExist}} {
		synctest.Test(t, func(t *testing.T) {
			g, enforced, saved := newGuard(config.GuardEnforce), false, hook.GuardState{}
			g.d.Hook.Save = func(s hook.GuardState) error { saved = s; return tt.save }
			g.d.Hook.Test = func(context.Context, bool) error { return tt.test }
			g.d.Peers.Guard.Serve = func(_ context.Context, _ haven.HostID, q peer.GuardReport) (peer.GuardList, error) {
				if enforced = enforced || q.Guard.Enforced; enforced && !saved.RefusesUncheckedStart("new") {
					t.Error("enforced before the list was saved")
				}
				return peer.GuardList{Sum: "1", VMs: []haven.VMID{"new"}}, nil
			}
			g.SetMasterChecksum("1")
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			if g.Run(ctx); enforced != (tt.save == nil && tt.test == nil) {
				t.Errorf("%+v: enforced is %t", tt, enforced)
			}
		})
	}
}

func TestSecondOverrideKeepsFirmwareState(t *testing.T) {
	g, sealed, restores := newGuard(config.GuardEnforce), sealedFirmware(t), 0
	g.d.Hook.PlaceFirmware = func(context.Context, []byte, firmware.State) error { restores++; return nil }
	g.d.Peers.Claim.Serve = func(context.Context, haven.HostID, peer.ClaimRequest) (peer.ClaimAnswer, error) {
		return peer.ClaimAnswer{Firmware: sealed.Data}, nil
	}
	for range 2 {
		if err := g.Check(t.Context(), hook.StartRequest{VM: "db", Override: true}); err != nil || restores != 1 {
			t.Errorf("restored %d times, want once: %v", restores, err)
		}
	}
}

type slowStorage struct{ orders }

func (slowStorage) WritableDisksOf(context.Context, []byte) ([]haven.WritableDisk, error) {
	return nil, context.DeadlineExceeded
}

func TestClaimHasThePathsOfDisksThatCannotBeIdentified(t *testing.T) {
	g := newGuard(config.GuardEnforce)
	g.d.Orders = slowStorage{}
	q := g.buildClaim(t.Context(), hook.StartRequest{VM: "template", XML: []byte(`<domain><devices>
		<disk type='file'><source file='/srv//base.img'/></disk>
		<disk type='file'><source file='/srv/tools.img'/><readonly/></disk></devices></domain>`)})
	if w := q.Claim.Writes; !q.DisksUnidentified || len(w) != 1 || w[0].Name != "/srv/base.img" {
		t.Errorf("got %+v", q)
	}
}

type oldDefinition struct{ orders }

func (oldDefinition) CheckHandStart(context.Context, []byte, peer.LastRun, string) error {
	return errors.New("its definition here is outdated")
}

func TestOldMemoryIsDestructiveWithAnOldDefinition(t *testing.T) {
	g := newGuard(config.GuardEnforce)
	g.d.Orders, g.d.Hook.HasSavedMemory = oldDefinition{}, func(string) bool { return true }
	for _, old := range []bool{true, false} {
		err := g.checkNotOutdated(t.Context(), hook.StartRequest{VM: "db"}, &peer.LastRun{MemoryOutdated: old})
		if err == nil || errors.As(err, new(hook.DataLossError)) != old {
			t.Errorf("old memory %t: got %#v", old, err)
		}
	}
}

type currentDefinition struct{ orders }

func (currentDefinition) CheckHandStart(context.Context, []byte, peer.LastRun, string) error {
	return nil
}

func TestMemoryFromBeforeTheLastStartIsRefused(t *testing.T) {
	began := time.Date(2027, 1, 9, 8, 0, 0, 0, time.UTC)
	for savedAt, want := range map[time.Time]string{began.Add(-time.Minute): "--force-boot", began.Add(time.Minute): "<nil>", {}: "<nil>"} {
		g := newGuard(config.GuardEnforce)
		g.d.Orders = currentDefinition{}
		g.d.Hook.ManagedSaveTime = func(string) time.Time { return savedAt }
		err := g.checkNotOutdated(t.Context(), hook.StartRequest{VM: "other"}, &peer.LastRun{Began: began})
		if !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("saved at %s: got %v, want %s", savedAt, err, want)
		}
	}
}

// P1: the agent runs, and reaches no master.
func TestDiskOfAProtectedVMNeedsAMaster(t *testing.T) {
	for path, want := range map[string]string{"/srv/db.img": "belongs to the protected VM db", "/srv/other.img": "<nil>"} {
		synctest.Test(t, func(t *testing.T) {
			g := newGuard(config.GuardEnforce)
			g.d.Orders = slowStorage{}
			g.d.Master = func() (haven.HostID, bool) { return "", false }
			disk := haven.WritableDisk{Name: "/srv/db.img", ID: diskid.Remote("/srv/db.img")}
			g.saved.Load().Disks = map[haven.VMID]haven.VMDisks{"db": {Name: "db", Writes: []haven.WritableDisk{disk}}}
			xml := "<domain><devices><disk type='file'><source file='" + path + "'/></disk></devices></domain>"
			if err := g.Check(t.Context(), hook.StartRequest{VM: "rescue", XML: []byte(xml)}); !strings.Contains(fmt.Sprint(err), want) {
				t.Errorf("%s: got %v, want %s", path, err, want)
			}
		})
	}
}

// An older agent has saved the current checksum, and no disks.
func TestListWithoutDisksIsFetchedAgain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g, saved := newGuard(config.GuardEnforce), hook.GuardState{}
		g.saved.Load().Sum = "1"
		g.d.Hook.Save = func(s hook.GuardState) error { saved = s; return nil }
		g.d.Hook.Test = func(context.Context, bool) error { return nil }
		g.d.Peers.Guard.Serve = func(_ context.Context, _ haven.HostID, q peer.GuardReport) (peer.GuardList, error) {
			if q.Sum == "1" {
				return peer.GuardList{Sum: "1"}, nil
			}
			return peer.GuardList{Sum: "1", VMs: []haven.VMID{"db"}, Disks: map[haven.VMID]haven.VMDisks{"db": {Name: "db"}}}, nil
		}
		g.SetMasterChecksum("1")
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		if g.Run(ctx); saved.Disks["db"].Name != "db" || saved.Host != "a" {
			t.Errorf("saved %+v", saved)
		}
	})
}

func TestRestoreFollowsTheMastersAnswers(t *testing.T) {
	for name, tt := range map[string]struct {
		mode config.GuardMode
		// answers: y allows, n refuses, u is unavailable, e is an older master's error. The last one repeats.
		answers string
		refused bool
	}{
		"current":            {config.GuardEnforce, "y", false},
		"just saved":         {config.GuardEnforce, "nnnnnnnny", false},
		"old":                {config.GuardWarn, "nu", true},
		"no master":          {config.GuardEnforce, "u", true},
		"no master, warning": {config.GuardWarn, "u", false},
		"older master":       {config.GuardEnforce, "e", false},
	} {
		synctest.Test(t, func(t *testing.T) {
			g, calls := newGuard(tt.mode), 0
			g.d.Hook.HasSavedMemory = func(string) bool { return false }
			g.d.Peers.CheckMemory.Serve = func(context.Context, haven.HostID, peer.MemoryRequest) (a peer.ClaimAnswer, err error) {
				calls++
				switch tt.answers[min(calls, len(tt.answers))-1] {
				case 'n':
					a.Refusal = "no"
				case 'u':
					err = haven.ErrUnavailable
				case 'e':
					err = haven.ErrNotFound
				}
				return a, err
			}
			if err := g.Check(t.Context(), hook.StartRequest{VM: "db", Restore: true}); (err != nil) != tt.refused {
				t.Errorf("%s: got %v", name, err)
			}
		})
	}
}

// P10: the master relaxes its checks for a managed-save image, so another file must not pass for it.
func TestOnlyTheManagedImageCountsAsManaged(t *testing.T) {
	managedAt := time.Date(2027, 1, 9, 8, 0, 0, 0, time.UTC)
	g := newGuard(config.GuardEnforce)
	g.d.Hook.HasSavedMemory = func(string) bool { return true }
	g.d.Hook.ManagedSaveTime = func(string) time.Time { return managedAt }
	for savedAt, want := range map[time.Time]bool{managedAt: true, managedAt.Add(time.Hour): false} {
		var asked peer.MemoryRequest
		g.d.Peers.CheckMemory.Serve = func(_ context.Context, _ haven.HostID, q peer.MemoryRequest) (peer.ClaimAnswer, error) {
			asked = q
			return peer.ClaimAnswer{}, nil
		}
		err := g.Check(t.Context(), hook.StartRequest{VM: "db", Restore: true, MemorySavedAt: savedAt})
		if err != nil || asked.VM != "db" || asked.Managed != want {
			t.Errorf("a file of %s: %v, after %+v", savedAt, err, asked)
		}
	}
}
