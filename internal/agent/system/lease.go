package system

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/haven-ha/haven/internal/agent/watch/selffence"
	"github.com/haven-ha/haven/internal/daemon/lease"
	"github.com/haven-ha/haven/internal/daemon/service"
	"github.com/haven-ha/haven/internal/sys/nfsgate"
)

// kernelGate is the NFS gate of this host's kernel.
type kernelGate struct {
	filters *nfsgate.Gate
	machine *leaseMachine
	taps    *tapFinder
	// lockProgram keeps the agent in memory. Paging must not delay the extension of a lease.
	lockProgram func()
	checked     atomic.Pointer[gateCheck] // nil before the first check
}

// gateCheck is what the latest call of Enforce has accounted for.
type gateCheck struct {
	machine string // see leaseMachine.fingerprint
	taps    tapCoverage
}

// openGate returns this host's NFS gate. It attaches nothing.
func (r Real) openGate() selffence.Gate {
	dataDir, err := filepath.EvalSymlinks(r.Config.DataDir)
	if err != nil {
		dataDir = r.Config.DataDir
	}
	root := os.DirFS("/")
	return &kernelGate{
		filters:     hostFilters(root),
		machine:     newLeaseMachine(root, dataDir),
		taps:        newTapFinder(root, "/proc"),
		lockProgram: sync.OnceFunc(func() { service.LockProgram(r.Log) }),
	}
}

// hostFilters returns the filters on the root cgroup. Without cgroup v2, they find nothing but a pin.
func hostFilters(root fs.FS) *nfsgate.Gate {
	mounts, _ := readMounts(root)
	return nfsgate.New(cgroupMount(mounts), lease.PinFile)
}

func (g *kernelGate) Find() (*lease.State, error) {
	page, err := g.filters.Find()
	return lease.StateIn(page), err
}

func (g *kernelGate) Enforce(ctx context.Context, vms selffence.GatedVMs) (*lease.State, error) {
	machine := g.machine.fingerprint()
	ports, err := g.machine.check()
	if err != nil {
		return nil, err
	}
	page, err := g.filters.FilterNFS(ports)
	if err != nil {
		return nil, fmt.Errorf("its kernel does not accept the NFS gate: %w", err)
	}
	g.lockProgram()
	state := lease.StateIn(page)
	// One VM that cannot be filtered is no reason to leave the others unfiltered.
	taps, unfilterable := g.taps.find(ctx, vms)
	// An expired lease cannot be withdrawn, and an earlier agent's filters must stay. A tap is then filtered if in doubt.
	// Otherwise it is left alone, because libvirt may still be setting its bandwidth.
	inherited := state.InForce() && g.taps.completedAt.IsZero()
	if inherited || state.Closed(service.Boottime()) {
		taps = slices.Concat(taps, g.taps.unscannedTaps())
		slices.Sort(taps)
	}
	if err = g.filters.FilterTaps(ctx, taps); err != nil {
		err = fmt.Errorf("it cannot filter the frames of a protected VM: %w", err)
	}
	g.checked.Store(&gateCheck{machine: machine, taps: g.taps.coverage(vms.Protected)})
	return state, cmp.Or(unfilterable, err)
}

func (g *kernelGate) Missed(vms selffence.GatedVMs) error {
	last := g.checked.Load()
	switch {
	case last == nil:
		return errors.New("its filters are not attached")
	case g.machine.fingerprint() != last.machine:
		return errors.New("its NFS mounts or its clock source have changed")
	}
	return last.taps.missed(vms)
}

func (g *kernelGate) Remove() error { return removeFilters(g.filters) }

var errLeaseInForce = errors.New("this host's storage lease is still in force")

// removeFilters detaches the filters, unless the cluster may still rely on them.
func removeFilters(filters *nfsgate.Gate) error {
	page, err := filters.Find()
	if page == nil {
		return err
	}
	if lease.StateIn(page).InForce() {
		return errLeaseInForce
	}
	return filters.Remove()
}
