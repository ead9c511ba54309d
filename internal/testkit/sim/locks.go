package sim

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing/fstest"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/agent"
	"github.com/haven-ha/haven/internal/agent/host/lockcheck"
	"github.com/haven-ha/haven/internal/agent/operator/diagnose"
	"github.com/haven-ha/haven/internal/config"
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
	kind, version := "nfs4", "4.2"
	if c.s.Leases == NoLease {
		kind, version = "nfs", "3"
	}
	var info, stats []byte
	for i, ds := range c.datastores {
		info = fmt.Appendf(info, "3%d 22 0:4%[1]d / %s rw - %s nas:%[2]s rw,vers=%[4]s,proto=tcp,sec=sys,clientaddr=%s,addr=10.9.0.5\n",
			i, ds.dir, kind, version, l.h.storageAddress())
		stats = fmt.Appendf(stats, "device nas:%s mounted on %[1]s with fstype %s statvers=1.1\n\tnfsv4:\tsessions,lease_time=%.0f,lease_expired=0\n",
			ds.dir, kind, c.s.Leases.Seconds())
	}
	for i, s := range c.stores {
		if s.onNFS && c.s.StorageLeases { // Only a lease asks where the stores are.
			info = fmt.Appendf(info, "5%d 22 0:6%[1]d / /%s rw - %s nas:/%[2]s rw,vers=%[4]s,proto=tcp,sec=sys,addr=10.9.0.5\n", i, s.name, kind, version)
		}
	}
	root := fstest.MapFS{"proc/sys/kernel/hostname": {Data: []byte(c.nfs.hostName(l.h))}}
	port := storagePort{c.nfs, l}
	if !l.h.Witness {
		d.Echo = port
		root["proc/self/mountinfo"], root["proc/self/mountstats"] = &fstest.MapFile{Data: info}, &fstest.MapFile{Data: stats}
	}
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
