package sim

import (
	"context"
	"crypto/tls"
	"fmt"
	"log/slog"
	"net/netip"
	"os"
	"path/filepath"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/agent"
	"github.com/haven-ha/haven/internal/agent/system"
	"github.com/haven-ha/haven/internal/agent/watch/detect"
	"github.com/haven-ha/haven/internal/config"
	"github.com/haven-ha/haven/internal/daemon/helper"
	"github.com/haven-ha/haven/internal/daemon/lease"
	"github.com/haven-ha/haven/storagebeat"
)

const (
	helperPort     = 8443
	helperPassword = "a password that guards nothing"
)

// helperYAML configures the helpers. Agents read the password from a real file.
func (c *Cluster) helperYAML() string {
	file := filepath.Join(c.t.TempDir(), "password")
	c.must(os.WriteFile(file, []byte(helperPassword), 0o600))
	how := "cert_file: /sim/host.pem, key_file: /sim/host.key"
	if c.s.PlainHelpers {
		how = "plain: true"
	}
	return fmt.Sprintf("{port: %d, %s, username: haven, password_file: %q}", helperPort, how, file)
}

// startHelper starts the helper if it does not run.
func (h *Host) startHelper(boot haven.BootID) {
	h.mu.Lock()
	if h.Witness || h.boot != boot || h.helper != nil || h.stopping == boot || h.badConfig.Load() {
		h.mu.Unlock()
		return
	}
	ctx, stop := context.WithCancel(context.Background())
	l := &processRun{h: h, boot: boot, gone: make(chan struct{}), began: time.Now()}
	p := &process{processRun: l, net: h.net.Process(), stop: stop, ended: make(chan struct{}), config: config.NewLive(h.c.configOf(h.disk.settings))}
	h.helper = p
	h.mu.Unlock()
	h.runHelper(ctx, p)
}

// KillHelper ends the helper as SIGKILL does. It stays down until StartHelper, or the next boot.
func (h *Host) KillHelper() {
	h.mu.Lock()
	p := h.helper
	h.helper = nil
	h.mu.Unlock()
	p.kill()
}

// StopHelper ends the helper as SIGTERM does: it first disarms a watchdog that has no agent.
func (h *Host) StopHelper() {
	var disarm func()
	h.mu.Lock()
	if h.helper != nil {
		disarm = h.helper.disarm
	}
	h.mu.Unlock()
	if disarm != nil {
		disarm()
	}
	h.KillHelper()
}

// StartHelper starts the helper of a host that has booted.
func (h *Host) StartHelper() { h.startHelper(h.Boot()) }

// runHelper starts the web server and the storage heartbeats, as haven-helper does.
func (h *Host) runHelper(ctx context.Context, p *process) {
	c, l, log := h.c, p.processRun, slog.New(slog.DiscardHandler)
	vms := hypervisor{l, h.Machine.Hypervisor()}
	o := helper.Options{
		Address: netip.AddrPortFrom(netip.IPv4Unspecified(), helperPort).String(), Username: c.config.Helper.Username, Password: helperPassword,
		VMs: vms, Unit: h.unit, Net: p.net, Log: log,
	}
	if c.s.StorageLeases {
		o.Lease = &lease.Helper{Boot: l.boot, Now: h.uptimeClock(), Find: gateHandle{l}.state, Reset: func() error { return h.resetItself(l) }, Log: log}
	}
	o.Client = helper.NewClient(p.net, h.creds.Roots, o.Username, o.Password)
	if !c.s.PlainHelpers {
		o.TLS = &tls.Config{MinVersion: tls.VersionTLS12, Certificates: []tls.Certificate{h.cert}}
	}
	web, err := helper.New(o)
	c.must(err)
	heartbeats, err := helper.NewHeartbeats(p.config, h.ID, l.boot, vms, h.uptimeClock(), l.openStore, log)
	c.must(err)
	h.mu.Lock()
	p.heartbeats = heartbeats
	heartbeats.Machine = storagebeat.MachineOf(h.UUID, h.disk.state)
	heartbeats.Departures, heartbeats.Lease = departures{l}, o.Lease
	h.mu.Unlock()
	if c.s.Watchdogs {
		backup := h.watchdog.backup(l, log)
		heartbeats.OnWrite = backup.RecordWrite
		endFeeding := backup.Start(ctx)
		c.wg.Go(func() { <-ctx.Done(); endFeeding() })
		h.mu.Lock()
		p.disarm = func() { _, _ = backup.Disarm(ctx, h.watchdog.disarmer(l, heartbeats, endFeeding)) } // The device shows the result.
		h.mu.Unlock()
	}
	c.wg.Go(func() {
		defer close(p.ended)
		heartbeats.Run(ctx)
	})
	c.wg.Go(func() {
		if err := web.Run(ctx, nil); err != nil && !l.dead() && h.bootIs(l.boot) {
			c.fail("helper of %s: %v", h.ID, err)
		}
	})
}

// unit returns the state of the agent's systemd unit.
func (h *Host) unit(context.Context) (helper.Unit, error) {
	if h.Up() {
		return helper.Unit{Unit: helper.AgentUnit, Active: "active", Sub: "running"}, nil
	}
	return helper.Unit{Unit: helper.AgentUnit, Active: "failed", Sub: "failed", Result: "signal"}, nil
}

// askHelper returns the probe with which process p queries the helpers of other hosts.
func (h *Host) askHelper(p *process) detect.HelperProbe {
	return system.NewHelperProbe(p.config, p.net, config.NewSecrets(slog.New(slog.DiscardHandler)), h.creds)
}

// attachLease gives an agent its own NFS gate, and the call that opens those of other hosts.
func (h *Host) attachLease(p *process, d *agent.Deps) {
	d.EndLease = system.NewLeaseEnd(p.config, p.net, config.NewSecrets(slog.New(slog.DiscardHandler)), h.creds)
	if !h.Witness {
		d.Gate = gateHandle{p.processRun}
	}
}

// Poll returns the helper's inventory, which lists the VM processes even if libvirt does not answer.
func (h hypervisor) Poll(ctx context.Context) (haven.Inventory, error) {
	if err := h.l.gate(ctx); err != nil {
		return haven.Inventory{}, err
	}
	inv, err := h.v.Inventory(ctx)
	if err != nil {
		inv.Processes = h.l.h.Machine.Present()
	}
	return inv, nil
}

// Running names the VMs that are active.
func (h hypervisor) Running(ctx context.Context) (names []string, err error) {
	inv, err := h.v.Inventory(ctx)
	for _, vm := range inv.VMs {
		if vm.State.Present() {
			names = append(names, vm.Name)
		}
	}
	return names, err
}
