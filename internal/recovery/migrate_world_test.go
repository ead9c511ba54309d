package recovery

import (
	"errors"
	"strconv"
	"strings"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/ledger"
)

// hostMigration is a migration as the source's agent knows it.
type hostMigration struct {
	haven.MigrationReport
	cancel      bool
	incarnation int // of the agent that carries it out
}

// move simulates the source's agent. It begins the migration if that is new, and reports its state.
func (w *world) move(a Move, end func(Done)) {
	h, to := w.hosts[a.From], w.hosts[a.To]
	if !h.on || !h.agent || !h.network || h.ignoresRequests {
		end(Done{Err: haven.ErrUnavailable})
		return
	}
	at := h.moves[a.VM]
	if h.vms[a.VM].State == haven.VMMigrating && (at == nil || at.incarnation != int(h.inc)) {
		end(Done{Migration: &haven.MigrationReport{VM: a.VM, N: a.N, State: haven.MigrationWaits, Detail: "it is in a migration that this agent did not begin"}})
		return
	}
	if at == nil || at.N != a.N || at.incarnation != int(h.inc) {
		at = &hostMigration{VM: a.VM, N: a.N, State: haven.MigrationRunning, incarnation: int(h.inc)}
		h.moves[a.VM] = at
		why := w.whyNotBegin(a, h, to)
		if why != "" {
			at.State, at.Detail = haven.MigrationOver, why
		} else {
			w.log("       %s begins to move from %s to %s", w.names[a.VM], h.id, to.id)
			w.transfer(a.VM, h, to, at)
		}
	}
	at.cancel = at.cancel || a.Cancel != ""
	report := at.MigrationReport
	end(Done{Migration: &report})
}

// finishMigration simulates the target's agent. It must resume only a copy that is complete and current.
func (w *world) finishMigration(a FinishMigration) error {
	h := w.hosts[a.Host]
	info := h.vms[a.VM]
	if !h.on || !h.agent || !h.network || h.ignoresRequests || h.boot != a.Boot {
		return haven.ErrUnavailable
	}
	if h.finishError != "" {
		return errors.New(h.finishError)
	}
	switch {
	case info.State != haven.VMPaused && info.State != haven.VMIncoming:
	case a.Discard:
		w.log("       the copy of %s on %s is ended", w.names[a.VM], h.id)
		delete(h.vms, a.VM)
	case info.Reason == "api-error" && w.targetHasCopy(a.VM):
		return errors.New(`failed to get "write" lock`)
	case info.State == haven.VMIncoming && info.Reason != "migration": // with that reason, no job is left
		w.violation("P1: %s is to run on %s before it has arrived", w.names[a.VM], h.id)
	default:
		if h.staleCopies[a.VM] {
			w.violation("P1: %s runs on %s from a copy that is older than its disks", w.names[a.VM], h.id)
		}
		w.start(h, a.VM)
	}
	return nil
}

// targetHasCopy reports whether the target of a VM's latest migration holds the locks on its images.
func (w *world) targetHasCopy(id haven.VMID) bool {
	to := w.hosts[w.state.VMs[id].Migration.To]
	info, listed := to.vms[id]
	return to.on && listed && info.State.Present()
}

func (w *world) whyNotBegin(a Move, h, to *host) string {
	vm := w.state.VMs[a.VM]
	switch {
	case a.Cancel != "":
		return a.Cancel
	case vm == nil || vm.OpenMigration() == nil || vm.OpenMigration().N != a.N || vm.Phase != ledger.PhaseOwned:
		return "the master no longer wants it"
	case h.vms[a.VM].State != haven.VMRunning:
		return "it does not run here"
	case h.onMove == "fail" || !to.on || !to.agent:
		return "the target does not take it"
	}
	return ""
}

// transfer simulates libvirt's migration. If either agent or the network fails, so do the tunnel and the migration.
func (w *world) transfer(id haven.VMID, from, to *host, at *hostMigration) {
	boot, fromBoot := to.boot, from.boot
	w.set(from, id, haven.VMMigrating, "")
	info := from.vms[id]
	info.State = haven.VMIncoming
	to.vms[id] = info
	takes := from.moveTakes
	if takes == 0 {
		takes = 2 * time.Second
	}
	w.after(takes, func() {
		leaves := from.on && from.boot == fromBoot && from.vms[id].State == haven.VMMigrating
		arrives := to.on && to.boot == boot && to.vms[id].State == haven.VMIncoming
		connected := from.agent && to.agent && from.network && to.network && int(from.inc) == at.incarnation && !at.cancel
		finish := func(detail string) { at.State, at.Detail = haven.MigrationOver, detail }
		switch {
		case leaves && arrives && connected && from.onMove == "lost": // the target's last answer is lost
			w.set(from, id, haven.VMRunning, "")
			w.set(to, id, haven.VMPaused, "user")
			to.staleCopies[id] = true
			finish("its outcome is not known")
			return
		case leaves && arrives && connected:
			delete(to.staleCopies, id)
			w.set(from, id, haven.VMMigrating, "migration") // paused, and its job is not over
			w.set(to, id, haven.VMPaused, "user")
			w.after(50*time.Millisecond, func() {
				if !from.on || from.boot != fromBoot {
					return
				}
				w.set(from, id, haven.VMShutOff, "migrated")
				at.Arrived = true
				finish("")
				if from.agent && from.onMove != "mute" {
					_ = w.finishMigration(FinishMigration{VM: id, Host: to.id, Boot: boot}) // its agent notifies the target's at once
				}
			})
			return
		case leaves:
			w.set(from, id, haven.VMRunning, "")
		}
		if arrives {
			// libvirt on the target notices that the connection is gone.
			w.after(time.Second, func() {
				if to.vms[id].State == haven.VMIncoming && to.boot == boot {
					delete(to.vms, id)
				}
			})
		}
		finish("the migration failed")
	})
}

// shutDown simulates an agent that asks a guest to shut down.
func (w *world) shutDown(a ShutDown, end func(Done)) {
	h := w.hosts[a.Host]
	if !h.on || !h.agent || !h.network || h.ignoresRequests || h.boot != a.Boot {
		end(Done{Err: haven.ErrUnavailable})
		return
	}
	switch info := h.vms[a.VM]; {
	case !info.State.Present() && h.released[a.VM]:
		end(Done{Gone: haven.Yes, Detail: "shut off, and no process of it"})
		return
	case info.State != haven.VMRunning:
		end(Done{Detail: string(info.State)})
		return
	}
	h.released[a.VM] = true
	w.log("       the guest of %s is asked to shut down, forced %t", w.names[a.VM], a.Force)
	if a.Force || h.onStop != "deaf" {
		w.after(time.Second, func() {
			if h.on && h.boot == a.Boot && h.vms[a.VM].State == haven.VMRunning && h.released[a.VM] {
				w.set(h, a.VM, haven.VMShutOff, "shutdown")
			}
		})
	}
	end(Done{Gone: haven.No})
}

// plannedWorkCommands returns the script commands for planned work.
func plannedWorkCommands() map[string]scriptCommand {
	return map[string]scriptCommand{
		// move VM TO|any|cancel is an operator's request to migrate a VM.
		"move": {do: func(w *world, _ *host, id haven.VMID, f []string) error {
			to := haven.HostID(strings.TrimPrefix(f[2], "any"))
			if f[2] == "cancel" {
				to = ""
			}
			return w.apply(ledger.AskMove{VM: id, Cancel: f[2] == "cancel", Request: ledger.MoveRequest{To: to, By: "op", At: w.now}})
		}},
		// commit-pending on|off says whether a commit that timed out may still be applied.
		"commit-pending": clusterCommand(func(w *world, f []string) error {
			w.commitsPending = f[1] == "on"
			return nil
		}),
		// moves HOST fail|lost|mute|work|DURATION sets the result of migrations from that host.
		"moves": hostCommand(func(_ *world, h *host, f []string) {
			h.onMove = f[2]
			if d, err := time.ParseDuration(f[2]); err == nil {
				h.moveTakes = d
			}
		}),
		// finish-fails HOST [WHY…]: copies that arrive there can be neither resumed nor destroyed.
		"finish-fails": hostCommand(func(_ *world, h *host, f []string) { h.finishError = strings.TrimSpace(strings.Join(f[2:], " ")) }),
		// empty HOST migrate|shutdown puts a host into maintenance.
		"empty": hostCommand(func(w *world, h *host, f []string) {
			_ = w.apply(ledger.SetMaintenance{Host: h.id, On: true, VMs: ledger.MaintenanceVMs(f[2]), By: "op", At: w.now})
		}),
		// on-shutdown HOST POLICY, failback.
		"on-shutdown": hostCommand(func(w *world, h *host, f []string) {
			w.cfg.editHost(h.id, func(hc *HostConfig) { hc.OnShutdown = ShutdownPolicy(f[2]) })
		}),
		"failback": clusterCommand(func(w *world, _ []string) error {
			w.cfg.Failback = true
			w.m = New(w.cfg)
			return nil
		}),
		// failback-after-failure on|off DELAY MAX are the settings of that name.
		"failback-after-failure": clusterCommand(func(w *world, f []string) error {
			delay, badDelay := time.ParseDuration(f[2])
			most, badMost := strconv.Atoi(f[3])
			w.cfg.FailbackAfterFailure, w.cfg.FailbackDelay, w.cfg.FailbackMax = f[1] == "on", delay, most
			w.m = New(w.cfg)
			return errors.Join(badDelay, badMost)
		}),
		// skip DURATION lets time pass without a step.
		"skip": clusterCommand(func(w *world, f []string) error {
			d, err := time.ParseDuration(f[1])
			w.now = w.now.Add(d)
			return err
		}),
		// restart-after DURATION is response.shutdown.restart_after.
		"restart-after": clusterCommand(func(w *world, f []string) (err error) {
			w.cfg.RestartAfterShutdown, err = time.ParseDuration(f[1])
			w.m = New(w.cfg)
			return err
		}),
		// unplug HOST: its BMC stops answering.
		"unplug": hostCommand(func(_ *world, h *host, _ []string) { h.readOff = false }),
		// level N puts a level of the ledger in force.
		"level": clusterCommand(func(w *world, f []string) error {
			n, _ := strconv.Atoi(f[1])
			return w.apply(ledger.RaiseLevel{Level: n, At: w.now})
		}),
		// set-aside VM HOST: its agent removes the stale definition.
		"set-aside": vmCommand(func(_ *world, h *host, id haven.VMID, _ []string) { delete(h.vms, id) }),
		// agent HOST dies|back.
		"agent": hostCommand(func(w *world, h *host, f []string) {
			h.agent, h.registered = f[2] == "back", false
			if h.agent {
				h.inc++
				w.register(h)
			}
		}),
	}
}
