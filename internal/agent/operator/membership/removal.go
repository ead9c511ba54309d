package membership

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/agent/core/evidence"
	"github.com/haven-ha/haven/internal/agent/core/members"
	"github.com/haven-ha/haven/internal/agent/core/settings"
	"github.com/haven-ha/haven/internal/config"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/pki"
	"github.com/haven-ha/haven/internal/plain"
	"github.com/haven-ha/haven/internal/recovery"
	"github.com/haven-ha/haven/internal/sys/sleep"
)

// removalEvery is how often the master looks at a removal.
const removalEvery = time.Second

// moveRetryPause is the pause after a stopped VM could not move. Each attempt makes hosts check its disks.
const moveRetryPause = 10 * time.Second

type action int

const (
	wait        action = iota
	moveStopped        // move the host's stopped VMs to other hosts
	handOver           // make another voter the master
	finish             // take the host out of the ledger and the settings
)

// step is what the master does next about the host that is being removed. It follows from the
// ledger and the host's report alone, so any master can continue (P7).
type step struct {
	host    haven.HostID // empty if there is no removal
	action  action
	waiting string // for the operator
	removal ledger.Removal
	boot    haven.BootID
}

// facts is what the master knows, besides the ledger, about the host that is being removed.
type facts struct {
	report    *evidence.HostReport // nil unless it is fresh
	isMaster  bool
	inRaft    bool // it votes, or is being sent the log
	voters    int
	inventory func(haven.HostID) haven.Inventory
}

// plan decides the next step of a removal.
func plan(s *ledger.State, h *ledger.Host, f facts) step {
	next := step{host: h.ID, removal: *h.Removal, boot: h.Boot}
	then := func(do action, format string, args ...any) step {
		next.action, next.waiting = do, fmt.Sprintf(format, args...)
		return next
	}
	running, stopped := runningOn(s, h.ID), namesOf(recovery.StoppedOn(s, h.ID))
	switch {
	case !h.ConfirmedOff() && (f.report == nil || !s.IsRegisteredAs(h.ID, f.report.Boot, f.report.State)):
		return then(wait, "its agent does not report; if the host is off for good, run 'haven fence confirm %s'", h.ID)
	case len(running) > 0:
		return then(wait, "VMs are still on it: %s", plain.JoinAtMost(slices.Sorted(slices.Values(running)), 5))
	case len(stopped) > 0 && !h.Removal.ForgetStoppedVMs && h.Maintenance != nil && h.Maintenance.VMs == ledger.MaintenanceMigrate:
		return then(moveStopped, "VMs that are shut off are moving to other hosts: %s", plain.JoinAtMost(slices.Sorted(slices.Values(stopped)), 5))
	case len(stopped) > 0 && !h.Removal.ForgetStoppedVMs:
		return then(wait, "VMs are shut off on it: %s; repeat the command with --drain or --forget", plain.JoinAtMost(slices.Sorted(slices.Values(stopped)), 5))
	case s.CheckEmpty(h, h.Removal.ForgetStoppedVMs) != nil:
		return then(wait, "an incident or a migration of it is still open")
	case h.ConfirmedOff():
		return then(finish, "it is being taken out of the settings")
	case h.HasCutOrStaleCopies():
		return then(wait, "it is cut off from its storage; see 'haven hosts %s'", h.ID)
	}
	switch why := whyMayRunCopies(s, h.ID, f); {
	case why != "":
		return then(wait, "%s", why)
	case f.isMaster && f.voters == 1:
		return then(wait, "another host is getting a vote, so that it can become the master")
	case f.isMaster:
		return then(handOver, "another host is becoming the master")
	case f.inRaft:
		return then(wait, "it is giving up its vote, which needs a majority of the other voters; see 'haven raft'")
	case h.Watchdog.Armed() || !f.report.Removable:
		return then(wait, "its agent is preparing to leave, and disarms its watchdog")
	}
	return then(finish, "it is being taken out of the settings")
}

// whyMayRunCopies returns why a host may still run or autostart a VM that stays in the cluster, or "". The
// removal must wait, because afterwards the master no longer asks this host before it starts the VM
// elsewhere (P1).
func whyMayRunCopies(s *ledger.State, host haven.HostID, f facts) string {
	inv := f.report.LastInventory
	if s.Hosts[host].Role == haven.RoleWitness {
		return ""
	}
	if !inv.Complete {
		return "libvirt does not list its VMs: " + inv.Why
	}
	for _, info := range inv.VMs {
		if vm := s.VMs[info.ID]; vm != nil && (inv.Has(info.ID) != haven.No || (info.Autostart && vm.Owner != host)) {
			return fmt.Sprintf("it has a copy of %s that is active or starts at boot", vm.Name)
		}
	}
	if len(recovery.Instruct(s, host, inv, f.inventory).SetAside) > 0 {
		return "it is setting aside the definitions of VMs that left it"
	}
	return ""
}

// runningOn returns the names of the protected and tracked VMs that run on a host, or wait to leave it.
func runningOn(s *ledger.State, host haven.HostID) (names []string) {
	for _, vm := range s.VMs {
		staysOff := vm.IsStopped() || (vm.Unprotected && vm.Phase == ledger.PhaseFreed && !vm.StartRequested)
		if vm.Owner == host && !staysOff {
			names = append(names, vm.Name)
		}
	}
	return names
}

// stoppedOn returns the names of the VMs that an operator must have moved, or give up, to remove a host.
func (k *Keeper) stoppedOn(s *ledger.State, host haven.HostID) []string {
	return namesOf(slices.DeleteFunc(recovery.StoppedOn(s, host), func(vm *ledger.VM) bool {
		return recovery.StaysDefined(s, vm, k.d.Evidence.LastInventoryOf)
	}))
}

// keptOffByPriority returns the names of a host's protected VMs that are down, and have the priority off.
func keptOffByPriority(s *ledger.State, host haven.HostID) (names []string) {
	for _, vm := range s.VMs {
		if vm.Owner == host && !vm.Unprotected && s.WaitsForStartRequest(vm) {
			names = append(names, vm.Name)
		}
	}
	return names
}

func namesOf(vms []*ledger.VM) (names []string) {
	for _, vm := range vms {
		names = append(names, vm.Name)
	}
	return names
}

func (k *Keeper) freshReport(host haven.HostID) *evidence.HostReport {
	if rep := k.d.Evidence.ReportOf(host); rep != nil && time.Since(rep.At) <= k.d.Hosts.ConnectedTimeout() {
		return rep
	}
	return nil
}

func (k *Keeper) nextStep() (next step) {
	voters := len(k.d.Consensus.Voters())
	k.d.Ledger.View(func(s *ledger.State, _ ledger.Position) {
		if h := s.HostBeingRemoved(); h != nil {
			next = plan(s, h, facts{
				report: k.freshReport(h.ID), isMaster: h.ID == k.d.Host, inRaft: k.d.Consensus.Election.HasServer(h.ID), voters: voters,
				inventory: k.d.Evidence.LastInventoryOf,
			})
		}
	})
	return next
}

// RunRemovals is the master's task that carries out removals.
func (k *Keeper) RunRemovals(ctx context.Context) {
	defer k.failure.Store(nil)
	for sleep.For(ctx, removalEvery) {
		next := k.nextStep()
		if err := k.performStep(ctx, next); err != nil {
			k.failure.Store(&err)
			if next.action == moveStopped {
				sleep.For(ctx, moveRetryPause)
			}
		} else {
			k.failure.Store(nil)
		}
	}
}

func (k *Keeper) performStep(ctx context.Context, s step) error {
	switch s.action {
	case wait:
	case moveStopped:
		return k.d.Commands.DrainStopped(ctx, s.host, s.removal.By, s.removal.Reason)
	case handOver:
		k.d.Log.Info("this master is being removed, and hands over to another voter")
		return k.d.Consensus.Election.Transfer(ctx, "")
	case finish:
		return k.removeFromSettings(ctx, s.host, s.removal.By, s.removal.Reason, false,
			ledger.RemoveHost{Host: s.host, Boot: s.boot, ForgetStoppedVMs: s.removal.ForgetStoppedVMs, LeavesSettings: true, By: s.removal.By, At: time.Now()})
	}
	return nil
}

// removeFromSettings takes a host out of the settings, with the secrets that only it uses, and revokes its
// certificates.
func (k *Keeper) removeFromSettings(ctx context.Context, host haven.HostID, by, reason string, dryRun bool, with ...ledger.Command) error {
	cache, ok := k.d.Settings.Latest()
	if !ok {
		return fmt.Errorf("the settings are not in the ledger yet: %w", haven.ErrUnavailable)
	}
	section := config.HostKey(host, "")
	rest, err := cache.Settings.Unset(section)
	if err != nil {
		return fmt.Errorf("take host %s out of the settings: %w", host, err)
	}
	r := pki.Revocation{Name: string(host), HostOnly: true, At: time.Now(), Until: k.d.Credentials.CANotAfter()}
	with = append(with, ledger.RevokeCertificates{List: pki.Revocations{r}})
	used := rest.SecretNames()
	if reason == "" {
		reason = "remove host " + string(host)
	}
	_, err = k.d.Settings.Change(ctx, settings.Request{
		Base: cache.Version, Unset: []string{section}, Origin: members.OriginRemove, ExtraCommands: with,
		RemoveSecrets: slices.DeleteFunc(cache.Settings.SecretNames(), func(name string) bool { return slices.Contains(used, name) }),
		By:            by, Reason: reason, Admin: true, DryRun: dryRun,
	})
	return err
}
