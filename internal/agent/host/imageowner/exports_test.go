package imageowner

import (
	"context"
	"errors"
	"log/slog"
	"slices"
	"testing"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/sys/fileid"
)

func TestOnlyNFSExportsAreTestedAndAResultOutlastsAnOutage(t *testing.T) {
	s := &ledger.State{VMs: map[haven.VMID]*ledger.VM{"db": {Phase: ledger.PhaseOwned, Desired: ledger.DesiredRunning}}}
	s.VMs["db"].Facts.Needs.Writes = []haven.WritableDisk{{Name: "/nfs/db.img", ID: "f1:nfs4:7::g:h"}, {Name: "/ceph/db.img", ID: "f1:ceph:7:b::"}}
	var (
		changesOwners = true
		atRisk        string
		failure       error
		tested        []string
	)
	w := New(Deps{
		Log:        slog.New(slog.DiscardHandler),
		ViewLedger: func(view func(*ledger.State, ledger.Position)) { view(s, ledger.Position{}) },
		Machine: &Machine{
			ChangesOwners: func() bool { return changesOwners },
			Mounts: func() (fileid.Mounts, error) {
				return fileid.ParseMounts("1 0 8:1 / / rw - ext4 /dev/sda1 rw\n2 1 0:50 / /nfs rw - nfs4 nas:/ rw\n3 1 0:51 / /ceph rw - ceph mon:/ rw\n"), nil
			},
			Unsquashed: func(_ context.Context, _ string, images []string) (string, error) {
				tested = append(tested, images...)
				return atRisk, failure
			},
		},
	})
	now := time.Unix(0, 0)
	after := func(wait time.Duration, wantTest bool, want ...string) {
		t.Helper()
		tested = nil
		now = now.Add(wait)
		w.testExports(t.Context(), now)
		if !slices.Equal(w.Unsquashed(), want) || slices.Equal(tested, []string{"/nfs/db.img"}) != wantTest {
			t.Fatalf("%q is unsquashed after a test of %q; want %q, and a test: %t", w.Unsquashed(), tested, want, wantTest)
		}
	}
	atRisk = "/nfs/db.img"
	after(0, true, "/nfs")
	after(exportsInterval, false, "/nfs")
	atRisk = ""
	failure = errors.New("the storage does not answer")
	after(retestAfter, true, "/nfs")
	failure = nil
	after(retestAfter, true)
	atRisk = "/nfs/db.img"
	after(exportsInterval, false)
	after(time.Minute, true, "/nfs")
	changesOwners = false
	after(exportsInterval, false)
}
