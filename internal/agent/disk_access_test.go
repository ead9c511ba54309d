package agent

import (
	"context"
	"errors"
	"io/fs"
	"sync"
	"testing"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/agent/detect/diskwatch"
	"github.com/haven-ha/haven/internal/config"
	"github.com/haven-ha/haven/internal/peer"
	"github.com/haven-ha/haven/internal/sys/blockio"
)

const diskVM = haven.VMID("11111111-1111-4111-8111-111111111111")

// pool is storage whose files change when told to.
type pool struct {
	mu    sync.Mutex
	times map[string]int64
	reads int
	rests int
	hung  bool
}

// Rest has a process left that hung, the first two times.
func (p *pool) Rest() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.rests++
	return p.rests > 2
}

func (p *pool) Written(xml []byte) ([]diskwatch.Disk, error) {
	if len(xml) == 0 {
		return nil, errors.New("empty")
	}
	return []diskwatch.Disk{{Path: string(xml)}}, nil
}

func (p *pool) Stat(ctx context.Context, paths []string) (found []diskwatch.Found) {
	p.mu.Lock()
	hung := p.hung
	p.reads++
	p.mu.Unlock()
	begun := time.Now()
	if hung {
		<-ctx.Done()
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, path := range paths {
		f := diskwatch.Found{Path: path, Started: begun, Ended: time.Now(), Err: ctx.Err()}
		if f.Err == nil {
			f.Attr = blockio.Attr{Dev: 1, Ino: 1, MTime: p.times[path], Regular: true, FileSystem: "nfs", Shared: true}
		}
		found = append(found, f)
	}
	return found
}

func (p *pool) Read(ctx context.Context, paths []string) []error {
	errs := make([]error, len(paths))
	for i, path := range paths {
		p.mu.Lock()
		_, there := p.times[path]
		hung := p.hung
		p.mu.Unlock()
		if hung {
			<-ctx.Done()
			errs[i] = ctx.Err()
		} else if !there {
			errs[i] = fs.ErrNotExist
		}
	}
	return errs
}

func (p *pool) write(path string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.times[path]++
}

// TestDiskActivityRights guards a neighbour's files: only the master that it
// knows, in a term that is not over, may ask, and never about this host.
func TestDiskActivityRights(t *testing.T) {
	d := partsWith(t, 7, 2)
	d.Disks = &pool{times: map[string]int64{}}
	a, err := New(d)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := errors.Join(a.consensus.Election.Close(), a.consensus.Gossip.Close(), a.closePort()); err != nil {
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
		{"about a stranger", "kvm-02", "kvm-77", haven.ErrNotFound},
		{"by who does not lead", "kvm-02", "kvm-02", haven.ErrNotMaster},
	} {
		t.Run(tt.name, func(t *testing.T) {
			_, err := a.detect.DiskProbe.ServeDisks(t.Context(), tt.from, peer.DiskRequest{Host: tt.host, Disks: []peer.WatchedDisk{{VM: diskVM, Path: "/etc/shadow"}}})
			if !errors.Is(err, tt.want) || len(a.detect.DiskProbe.Reads.All) != 0 {
				t.Errorf("got %v and %d watches, want %v", err, len(a.detect.DiskProbe.Reads.All), tt.want)
			}
			if _, err := a.vms.Orders.ServeExamine(t.Context(), tt.from, peer.ExamineRequest{Disks: []string{"/etc/shadow"}}); !errors.Is(err, haven.ErrNotMaster) {
				t.Errorf("an examination: %v", err)
			}
		})
	}
	if got := a.cfg.Detection.DiskIdle; got != config.Default(config.ProfileNormal).Detection.DiskIdle {
		t.Errorf("disk_idle is %s", got)
	}
}
