package startguard

import (
	"context"
	"fmt"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/api/peer"
	"github.com/haven-ha/haven/internal/config"
	"github.com/haven-ha/haven/internal/daemon/hook"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/notify"
	"github.com/haven-ha/haven/internal/plain/audit"
	"github.com/haven-ha/haven/internal/recovery"
)

const (
	checkEvery  = 10 * time.Second
	testTimeout = 5 * time.Second
	// pausePerVM limits how often the file is rewritten when the list of a large cluster keeps changing.
	pausePerVM = 500 * time.Microsecond
)

// SetMasterChecksum receives the checksum of the master's list of protected VMs, which comes with each answer to a report.
// If this host's list differs, Run fetches the new one.
func (g *Guard) SetMasterChecksum(sum string) {
	if g.d.Hook != nil && sum != "" && (g.masterChecksum.Swap(sum) != sum || g.saved.Load().Sum != sum) {
		g.wakeSyncLoop()
	}
}

func (g *Guard) wakeSyncLoop() {
	select {
	case g.wake <- struct{}{}:
	default:
	}
}

// Run keeps the hook's files and the ledger's record of this guard up to date until ctx ends.
func (g *Guard) Run(ctx context.Context) {
	mode := config.Select(g.d.Config, func(c *config.Config) config.GuardMode { return c.Restart.StartGuard })
	config.Follow(ctx, mode, g.runMode)
}

func (g *Guard) runMode(ctx context.Context, mode config.GuardMode) {
	tick := time.NewTicker(checkEvery)
	defer tick.Stop()
	var reported ledger.Guard
	saved := *g.saved.Load()
	saved.Mode, saved.Host = mode, g.d.Host
	unsaved := g.d.Hook.Save(saved)
	for ctx.Err() == nil {
		g.publishHookRecords(ctx)
		state := ledger.Guard{Boot: g.d.Boot, Problem: g.test(ctx, false)}
		if unsaved != nil {
			state.Problem = "cannot save the list of protected VMs: " + unsaved.Error()
		}
		state.Enforced = mode == config.GuardEnforce && state.Problem == "" && saved.Sum != ""
		wake, pause := g.wake, tick.C
		if sum := g.masterChecksum.Load(); sum != nil && (state != reported || sum != completeSum(saved)) {
			list, err := g.report(ctx, peer.GuardReport{Guard: state, Sum: completeSum(saved), TakesPartial: true})
			if reported = state; err != nil {
				reported, pause = ledger.Guard{}, time.After(time.Second)
			} else if list.Sum != completeSum(saved) {
				saved.Protected, saved.Sum = list.Update(saved.Protected), list.Sum
				saved.Disks = list.UpdateDisks(saved.Disks)
				g.saved.Store(new(saved))
				unsaved = g.d.Hook.Save(saved)
				wake, pause = nil, time.After(time.Duration(len(saved.Protected))*pausePerVM)
			}
		}
		select {
		case <-ctx.Done():
		case <-wake:
		case <-pause:
		}
		if unsaved != nil {
			unsaved = g.d.Hook.Save(saved)
		}
	}
}

// completeSum returns the checksum of a saved list, or "" if the former version has saved it without the disks.
func completeSum(saved hook.GuardState) string {
	if saved.Disks == nil {
		return ""
	}
	return saved.Sum
}

func (g *Guard) report(ctx context.Context, q peer.GuardReport) (peer.GuardList, error) {
	master, ok := g.d.Master()
	if !ok {
		return peer.GuardList{}, haven.ErrNotMaster
	}
	ctx, cancel := context.WithTimeout(ctx, peer.Timeout)
	defer cancel()
	return g.d.Peers.Guard.Call(ctx, master, q)
}

// Test checks now that libvirt calls the hook, and returns the problem if it does not. tested is
// false if the host has no guard, or it is off.
func (g *Guard) Test(ctx context.Context) (problem string, tested bool) {
	if g.d.Hook == nil || g.mode() == config.GuardOff {
		return "", false
	}
	defer g.wakeSyncLoop()
	return g.test(ctx, true), true
}

func (g *Guard) test(ctx context.Context, fresh bool) string {
	if g.mode() == config.GuardOff {
		return ""
	}
	ctx, cancel := context.WithTimeout(ctx, testTimeout)
	defer cancel()
	if err := g.d.Hook.Test(ctx, fresh); err != nil {
		return err.Error()
	}
	return ""
}

// publishHookRecords sends a notification for each recorded unchecked start or override, and adds overrides to the audit log.
func (g *Guard) publishHookRecords(ctx context.Context) {
	err := g.d.Hook.Drain(func(r hook.Record) error {
		if g.notify(r); r.By == "" {
			return nil
		}
		return g.d.Audit(ledger.Act{
			By: r.By, Reason: r.Reason, At: r.At, What: audit.AllowStart + string(r.VM), Host: g.d.Host, Agent: g.d.Host, Outcome: ledger.OutcomeDone,
		})
	})
	if err != nil {
		g.d.Throttle.Warn(ctx, g.d.Log, "start-guard", "cannot move the start guard's records to the audit log", "error", err)
	}
}

func (g *Guard) notify(r hook.Record) {
	name := g.d.Inventory.Name(r.VM)
	text := fmt.Sprintf("%s was started on %s without a check that it runs nowhere else, because %s.", name, g.d.Host, r.Reason)
	if r.By != "" {
		text = fmt.Sprintf("%s overrode the start guard for %s on %s.", r.By, name, g.d.Host)
	}
	g.d.Publish(recovery.Notice{Kind: notify.KindUncheckedStart, Alarm: true, Host: g.d.Host, VM: r.VM, DedupKey: r.At.String(), Text: text})
}
