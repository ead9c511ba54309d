//go:build scsi

package scsi

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/fencing"
	"github.com/haven-ha/haven/internal/agent/system"
	"github.com/haven-ha/haven/internal/config"
	"github.com/haven-ha/haven/internal/testkit/must"
)

const configuration = `cluster: c
gossip: {key_file: /k/gossip}
api: {ca_file: /k/ca, cert_file: /k/cert, key_file: /k/key}
helper: {plain: true}
fencing:
  storage: [scsi]
  devices:
    scsi:
      driver: command
      covers: {paths: [%[2]s]}
      command: {program: /usr/sbin/%[1]s, style: fence-agents, proves: storage, run_timeout: 2m}
hosts:
  a: {address: 10.0.0.1, fencing: {devices: {scsi: {command: {options: {key: a1, devices: %[2]s, power_timeout: "100"}}}}}}
  b: {address: 10.0.0.2, fencing: {devices: {scsi: {command: {options: {key: b2, devices: %[2]s, power_timeout: "100"}}}}}}
`

// host is one initiator with its own agent's view of the fence devices.
type host struct {
	t      *testing.T
	real   system.Real
	device string
	runDir string
}

func newHost(t *testing.T, name haven.HostID, agent, device string) *host {
	t.Helper()
	cfg, err := config.Parse("haven.yaml", fmt.Appendf(nil, configuration, agent, device))
	must.NoError(t, err)
	return &host{t: t, device: device, real: system.Real{
		Config: cfg, Host: name, FenceLauncher: []string{"/proc/self/exe", "launch"}, Log: slog.New(slog.DiscardHandler),
	}}
}

// enter makes /var/run, where the agents keep the host's key, this host's.
func (h *host) enter() {
	h.t.Helper()
	must.NoError(h.t, errors.Join(os.Remove("/var/run"), os.Symlink(h.runDir, "/var/run")))
}

// boot does what haven-unfence.service does in a new boot.
func (h *host) boot(id int) {
	h.t.Helper()
	h.runDir = h.t.TempDir()
	h.real.BootIDFile = filepath.Join(h.runDir, "boot_id")
	must.NoError(h.t, os.WriteFile(h.real.BootIDFile, fmt.Appendf(nil, "00000000-0000-4000-8000-%012d\n", id), 0o600))
	h.enter()
	must.NoError(h.t, h.real.Unfence(h.t.Context()))
}

// driver returns the driver with which this host fences another.
func (h *host) driver(other *host) fencing.Driver {
	h.t.Helper()
	all, err := h.real.StorageFences(config.NewSecrets(h.real.Log))
	must.NoError(h.t, err)
	return all[other.real.Host][0].Driver
}

func (h *host) sees(other *host, want haven.PowerState) {
	h.t.Helper()
	if r, err := h.driver(other).Power(h.t.Context()); err != nil || r.State != want {
		h.t.Fatalf("%s reads %s for %s, want %s: %v", h.real.Host, r.State, other.real.Host, want, err)
	}
}

// cuts cuts another host off, and checks that the LUN rejects its writes on each of its paths.
func (h *host) cuts(other *host, paths ...string) {
	h.t.Helper()
	h.enter()
	h.sees(other, haven.PowerOn)
	must.NoError(h.t, write(other.device))
	must.NoError(h.t, h.driver(other).Set(h.t.Context(), haven.ActionOff, nil))
	for _, path := range append(paths, other.device) {
		if err := write(path); !errors.Is(err, syscall.EBADE) {
			h.t.Fatalf("P1: a write of %s to %s returns %v, want a reservation conflict", other.real.Host, path, err)
		}
	}
	h.sees(other, haven.PowerOff)
	must.NoError(h.t, write(h.device))
}

func TestFenceSCSI(t *testing.T) {
	paths := newLUN(t, 1, 2)
	a, b := newHost(t, "a", "fence_scsi", paths[0]), newHost(t, "b", "fence_scsi", paths[1])
	a.boot(1) // It holds the reservation, which must outlast its key.
	b.boot(2)
	must.NoError(t, b.driver(a).(fencing.Examiner).Examine(t.Context()))
	b.cuts(a)

	// A write that is still in the page cache must not reach the LUN after the host is let back in.
	stale := []byte("stale copy")
	cached, err := os.OpenFile(a.device, os.O_RDWR, 0)
	must.NoError(t, err)
	_, err = cached.WriteAt(stale, 0)
	must.NoError(t, err)
	must.NoError(t, a.driver(a).(interface{ Drain(context.Context) error }).Drain(t.Context()))
	a.boot(3)
	_, _ = cached.Sync(), cached.Close() // They may report the write that was lost.
	lun, err := os.ReadFile(b.device)
	if must.NoError(t, err); bytes.HasPrefix(lun, stale) {
		t.Error("P1: a cached write from the time of the cut reached the LUN")
	}
	b.sees(a, haven.PowerOn)
	must.NoError(t, write(a.device))

	// The array loses its reservations. The agent then reports success and "off" for a host that can write.
	run(t, "sg_persist", "--out", "--clear", "--param-rk=a1", a.device)
	setErr := b.driver(a).Set(t.Context(), haven.ActionOff, nil)
	must.NoError(t, write(a.device))
	if r, err := b.driver(a).Power(t.Context()); r.State != haven.PowerUnknown || !errors.Is(err, fencing.ErrUnfit) || !errors.Is(setErr, fencing.ErrUnfit) {
		t.Errorf("P2: without a reservation, off returns %v, and the device reads %s, %v", setErr, r.State, err)
	}
}

// TestFenceMpath has only one host with multipath, because a kernel has one map for each LUN.
func TestFenceMpath(t *testing.T) {
	paths := newLUN(t, 2, 3)
	a, b := newHost(t, "a", "fence_mpath", newMultipath(t, "a1", paths[:2]...)), newHost(t, "b", "fence_scsi", paths[2])
	b.boot(4)
	a.boot(5)
	must.NoError(t, errors.Join(write(paths[0]), write(paths[1])))
	must.NoError(t, a.driver(b).(fencing.Examiner).Examine(t.Context()))
	b.cuts(a, paths[:2]...)
	a.sees(a, haven.PowerOff)
	a.boot(6)
	a.cuts(b)
}
