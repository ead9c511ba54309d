package sim

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/agent"
	"github.com/haven-ha/haven/internal/agent/host/lockcheck"
	"github.com/haven-ha/haven/internal/agent/operator/diagnose"
	"github.com/haven-ha/haven/internal/config"
	"github.com/haven-ha/haven/internal/testkit/fakehost"
)

// NoLease is the value of Scenario.Leases that keeps a dead host's locks until they are released, as NFSv3 does.
const NoLease = 24 * time.Hour

// WithLockRelease adds a lock_release step for the first two datastores to a configuration.
func WithLockRelease(yaml string) string {
	step := fmt.Sprintf(`{name: nas, paths: [%s, %s], command: [/sim/release, "{host}"], test_command: [/sim/test, "{host}"]}`, DatastoreDir(1), DatastoreDir(2))
	return strings.Replace(yaml, "\nhosts:", "\nlock_release: ["+step+"]\nhosts:", 1)
}

// BreakLockRelease makes the lock_release step and its test fail on a host, or work again.
func (c *Cluster) BreakLockRelease(h *Host, on bool) {
	c.recordFault(on, h, "its lock_release step fails")
	h.noRelease.Store(on)
}

// attachMounts shows an agent its datastores as NFS mounts, and connects it to the storage network. A
// witness has neither.
func (l *processRun) attachMounts(d *agent.Deps) {
	c := l.h.c
	if !c.s.NFS {
		return
	}
	version := "4.2"
	if c.s.Leases == NoLease {
		version = "3"
	}
	var mounts []fakehost.NFSMount
	for _, ds := range c.datastores {
		mounts = append(mounts, fakehost.NFSMount{Dir: ds.dir, Version: version, Client: l.h.storageAddress(), LeaseTime: c.s.Leases})
	}
	for _, s := range c.stores {
		if s.onNFS && c.s.StorageLeases { // Only a lease asks where the stores are.
			mounts = append(mounts, fakehost.NFSMount{Dir: "/" + s.name, Version: version, LeaseTime: c.s.Leases})
		}
	}
	port := storagePort{c.nfs, l}
	if l.h.Witness {
		mounts = nil
	} else {
		d.Echo = port
	}
	root := fakehost.KernelFiles(c.nfs.hostName(l.h), mounts)
	d.Machine = diagnose.MountsOnly(root)
	d.NFS = &lockcheck.NFS{Dial: port.dial, Root: root, Holding: d.Machine.LockedMounts}
	d.LockRelease = l.releaseStep
}

// releaseStep is a command that has the storage server drop a host's locks, or its test.
func (l *processRun) releaseStep(_ *config.Config, step config.LockRelease, host haven.HostID) (func(context.Context) (string, error), error) {
	return func(ctx context.Context) (string, error) {
		if err := l.pass(ctx, time.Second); err != nil {
			return "", err
		}
		if l.h.noRelease.Load() {
			return "", errors.New("exit status 255: permission denied (publickey)")
		}
		if step.Command[0] == "/sim/release" {
			l.h.c.World.ReleaseLocks(host)
			l.h.c.emit(Event{What: LocksReleased, Host: host, By: l.h.ID, Text: step.Name})
		}
		return "", nil
	}, nil
}
