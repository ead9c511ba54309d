package agent

import (
	"errors"
	"testing"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/agent/watch/detect"
	"github.com/haven-ha/haven/internal/api/peer"
	"github.com/haven-ha/haven/internal/config"
)

const diskVM = haven.VMID("11111111-1111-4111-8111-111111111111")

// untouchedDisks panics at any access: a refused request must not reach the disks.
type untouchedDisks struct{ detect.Disks }

// Only the known master, in a current term, may ask about disk activity, and never about the asked host itself.
// This protects a neighbour's files.
func TestOnlyTheMasterMayAskAboutDisks(t *testing.T) {
	d := newDepsWithHosts(t, 7, 2)
	d.Disks = untouchedDisks{}
	a, err := New(d)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := a.Close(); err != nil {
			t.Log(err)
		}
	})
	for _, tt := range []struct {
		name string
		from haven.HostID
		host haven.HostID
		want error
	}{
		{"about itself", "kvm-02", "kvm-01", haven.ErrNotFound},
		{"about an unknown host", "kvm-02", "kvm-77", haven.ErrNotFound},
		{"from a host that is not the master", "kvm-02", "kvm-02", haven.ErrNotMaster},
	} {
		t.Run(tt.name, func(t *testing.T) {
			_, err := a.detect.DiskProbe.ServeDisks(t.Context(), tt.from, peer.DiskRequest{Host: tt.host, Disks: []peer.WatchedDisk{{VM: diskVM, Path: "/etc/shadow"}}})
			if !errors.Is(err, tt.want) || len(a.detect.DiskProbe.Reads.Watches) != 0 {
				t.Errorf("got %v and %d watches, want %v", err, len(a.detect.DiskProbe.Reads.Watches), tt.want)
			}
			if _, err := a.vms.Orders.ServeExamine(t.Context(), tt.from, peer.ExamineRequest{Disks: []string{"/etc/shadow"}}); !errors.Is(err, haven.ErrNotMaster) {
				t.Errorf("ServeExamine: got %v, want ErrNotMaster", err)
			}
		})
	}
	if got := a.cfg.Current().Detection.DiskIdle; got != config.Default(config.ProfileNormal).Detection.DiskIdle {
		t.Errorf("disk_idle is %s", got)
	}
}
