package membership

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/api"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/config"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/plain"
	"github.com/haven-ha/haven/internal/plain/holds"
	"github.com/haven-ha/haven/internal/recovery"
)

// Routes returns the routes that remove a host.
func (k *Keeper) Routes() []api.Route {
	return []api.Route{
		{
			Pattern: "POST /v1/hosts/{host}/remove", Access: api.AccessAdmin, MaxBytes: client.MaxSmallBytes, Serve: k.serveRemove,
			Summary: "Removes a host. For a host that is alive the status is \"begun\", and the master continues by itself.",
			Body:    client.Act{}, Answer: client.Done{}, Errors: []int{http.StatusNotFound, http.StatusConflict},
		},
		{
			Pattern: "GET /v1/hosts/{host}/removal", Access: api.AccessViewer, Serve: k.serveRemoval,
			Summary: "Whether a host is a member, and what its removal waits for.", Answer: client.Removal{},
		},
	}
}

func (k *Keeper) serveRemove(ctx context.Context, c *api.Call) (any, error) {
	var q client.Act
	if err := c.Decode(&q); err != nil {
		return nil, err
	}
	if err := k.d.Audit.Sign(&q, c); err != nil {
		return nil, err
	}
	if !k.d.Consensus.IsMaster() {
		return k.d.Audit.Forward(ctx, c, q)
	}
	id, done := haven.HostID(c.Path("host")), client.Done{Status: "done"}
	if left := k.leftBehindNote(id); left != "" && !q.Cancel {
		done.Notes = []string{left}
	}
	begun, err := k.remove(ctx, id, q, c)
	if err != nil {
		return nil, err
	}
	k.d.Audit.Acted(c, q)
	if begun {
		done.Status = client.StatusBegun
	}
	return done, nil
}

// leftBehindNote returns a note about the VMs that would leave the cluster with a host: unprotected VMs that
// are shut off there and defined nowhere else, and that draining does not move, as they are tied to the host or not
// recorded. It returns "" if the master knows of none.
func (k *Keeper) leftBehindNote(id haven.HostID) string {
	rep := k.d.Evidence.ReportOf(id)
	if rep == nil {
		return ""
	}
	var names []string
	k.d.Ledger.View(func(s *ledger.State, _ ledger.Position) {
		hosts := s.HostIDs()
		drained := map[haven.VMID]bool{}
		for _, vm := range recovery.StoppedOn(s, id) {
			drained[vm.ID] = true
		}
		for _, vm := range rep.LastListed {
			hasCopy := func(other haven.HostID) bool {
				_, listed := k.d.Evidence.LastInventoryOf(other).Find(vm.ID)
				return listed && other != id
			}
			record := s.Recorded[vm.ID]
			staysInCluster := s.VMs[vm.ID] != nil || drained[vm.ID] || (record != nil && record.Owner != id)
			if !staysInCluster && vm.Manager == "" && !vm.State.Present() && !slices.ContainsFunc(hosts, hasCopy) {
				names = append(names, vm.Name)
			}
		}
	})
	if len(names) == 0 {
		return ""
	}
	return fmt.Sprintf("These templates or unprotected VMs are defined only on %s, and leave the cluster with it, even with --drain: %s. "+
		"To keep them, copy their definitions from /etc/libvirt/qemu there.", id, plain.JoinAtMost(slices.Sorted(slices.Values(names)), 20))
}

// refuseForVMs returns the error for the removal of a host that has VMs. The message includes
// the note from leftBehindNote.
func (k *Keeper) refuseForVMs(id haven.HostID, state string, names []string, advice string) error {
	return api.Refused("VMs %s on %s: %s. %s Nothing was changed",
		state, id, plain.JoinAtMost(slices.Sorted(slices.Values(names)), 5), strings.TrimSpace(advice+" "+k.leftBehindNote(id)))
}

// remove removes a host that is dead or never started, and begins to remove one that is alive.
func (k *Keeper) remove(ctx context.Context, id haven.HostID, q client.Act, c *api.Call) (begun bool, err error) {
	var h ledger.Host
	var stopped, keptOff []string
	gone := false
	k.d.Ledger.View(func(s *ledger.State, _ ledger.Position) {
		if known := s.Hosts[id]; known != nil {
			h = *known
		}
		stopped, keptOff = k.stoppedOn(s, id), keptOffByPriority(s, id)
		gone = joinVersions(s.Settings)[id] != 0
	})
	listed := k.d.Hosts.Has(id)
	managed := listed && k.d.Settings.Managed()
	alive := h.ID != "" && !h.ConfirmedOff() && k.freshReport(id) != nil
	switch {
	case h.ID == "" && !listed && gone && !q.Cancel:
		return false, nil // The host has already been removed.
	case h.ID == "" && !listed:
		return false, fmt.Errorf("host %q: %w", id, haven.ErrNotFound)
	case q.Cancel && h.Removal == nil:
		return false, api.Refused("host %s is not being removed", id)
	case q.Cancel:
		return false, k.d.Audit.Commit(ctx, ledger.SetRemoval{Host: id, By: q.By, Reason: q.Reason, At: c.At})
	case managed && slices.Equal(k.d.Hosts.Hypervisors(), []haven.HostID{id}):
		return false, api.Refused("%s is the only hypervisor: add another first, or end the cluster with 'haven reset' on each witness and then on %[1]s", id)
	case managed && h.ID == "":
		return false, k.removeFromSettings(ctx, id, q.By, q.Reason, false)
	case managed && (alive || h.Removal != nil):
		return true, k.beginRemoval(ctx, id, q, c, alive)
	case managed && h.Boot != "" && !h.ConfirmedOff() && h.ReleasedBy == "":
		if k.d.Commands.CheckConfirmation(ctx, id, client.Act{}) != nil {
			return false, api.Refused("%s is not confirmed off and may be running, but its agent does not report. Start the agent, "+
				"or power the host off, and repeat this command. If the agent does not start, run there: haven doctor", id)
		}
		return false, api.Refused("the agent of %s does not report, and the host is not confirmed off. %s", id, holds.ConfirmOff().For(id, ""))
	case q.Drain && alive:
		return false, api.Refused("the host list is in each host's file, so a host that is alive cannot be removed: "+
			"run 'haven config adopt' first, or empty %s with 'haven maintenance on %[1]s --migrate' and power it off", id)
	}
	if err := k.d.Commands.CheckConfirmation(ctx, id, q); err != nil {
		return false, err
	}
	if h.ConfirmedOff() && len(keptOff) > 0 {
		return false, k.refuseForVMs(id, "with the priority off went down", keptOff,
			"Start each on another host with 'haven vm start', or keep it off with 'haven vm shutdown', and repeat this command.")
	}
	hostIsGone := h.ConfirmedOff() || h.ReleasedBy != ""
	movesOrForgets := q.Drain || q.Stopped
	if hostIsGone && len(stopped) > 0 && !movesOrForgets {
		return false, k.refuseForVMs(id, "are shut off", stopped, "Add --drain to move them, or --forget to drop them with their definitions.")
	}
	if q.Drain && !q.Stopped {
		if err := k.d.Commands.DrainStopped(ctx, id, q.By, q.Reason); err != nil {
			return false, withForgetAdvice(err)
		}
	}
	cmd := ledger.RemoveHost{Host: id, Boot: h.Boot, ForgetStoppedVMs: q.Stopped, LeavesSettings: managed, By: q.By, At: c.At}
	if managed {
		return false, k.removeFromSettings(ctx, id, q.By, q.Reason, false, cmd)
	}
	return false, k.d.Audit.Commit(ctx, cmd)
}

// withForgetAdvice adds the next step to the refusal to move a VM off a dead host.
func withForgetAdvice(err error) error {
	refusal, ok := errors.AsType[*client.Error](err)
	if !ok || refusal.Status != http.StatusConflict {
		return err
	}
	return api.Refused("%s. The VMs that could move have moved. To drop the others, save their definitions with "+
		"'haven vm show VM --xml', and repeat this command with --forget", refusal.Detail)
}

// beginRemoval records the start of a running host's removal, which RunRemovals then carries out. It refuses a
// removal that clearly could not finish.
func (k *Keeper) beginRemoval(ctx context.Context, id haven.HostID, q client.Act, c *api.Call, alive bool) (err error) {
	if err := k.removeFromSettings(ctx, id, q.By, q.Reason, true); err != nil {
		return err
	}
	var running, stopped []string
	var again ledger.Removal
	k.d.Ledger.View(func(s *ledger.State, _ ledger.Position) {
		running, stopped = runningOn(s, id), k.stoppedOn(s, id)
		if h := s.Hosts[id]; h != nil && h.Removal != nil {
			again = *h.Removal
		}
	})
	mustMove := len(stopped) > 0 && !q.Stopped && !again.ForgetStoppedVMs
	if mustMove && q.Drain {
		if err := k.d.Commands.CheckDrainStopped(id); err != nil {
			return err
		}
	}
	switch {
	case mustMove && !q.Drain:
		return k.refuseForVMs(id, "are shut off", stopped, "Add --drain to move them, or --forget to leave them there unprotected.")
	case again.By != "" && (!q.Drain || !alive):
	case q.Drain:
		err = k.d.Commands.CheckDrain(ctx, id)
	case len(running) > 0:
		err = k.refuseForVMs(id, "run", running, "Add --drain to migrate them first.")
	}
	if err != nil {
		return err
	}
	return k.d.Audit.Commit(ctx, ledger.SetRemoval{Host: id, On: true, Drain: q.Drain, ForgetStoppedVMs: q.Stopped, By: q.By, Reason: q.Reason, At: c.At})
}

func (k *Keeper) serveRemoval(ctx context.Context, c *api.Call) (any, error) {
	id := haven.HostID(c.Path("host"))
	if id == k.d.Host && k.removed.Load() {
		return client.Removal{Host: id, State: client.RemovalDone}, nil
	}
	return k.d.Audit.AtMaster(func(stale bool) (any, error) {
		if stale {
			return nil, fmt.Errorf("no master can be reached: %w", haven.ErrUnavailable)
		}
		return k.viewRemoval(id), nil
	})(ctx, c)
}

func (k *Keeper) viewRemoval(id haven.HostID) client.Removal {
	v := client.Removal{Host: id, State: client.RemovalNone}
	member := false
	step := k.nextStep() // first, so that a removal that ends in between is not taken for a cancelled one
	k.d.Ledger.View(func(s *ledger.State, _ ledger.Position) {
		member = s.Hosts[id] != nil || (s.Settings == nil && k.d.Hosts.Has(id)) || (s.Settings != nil && s.Settings.Values[config.HostKey(id, "address")] != "")
	})
	switch {
	case !member:
		v.State = client.RemovalDone
	case step.host == id:
		v.State, v.Waiting = client.RemovalWaiting, step.waiting
		if failure := k.failure.Load(); step.action != wait && failure != nil && !errors.Is(*failure, haven.ErrNotMaster) {
			v.Waiting = (*failure).Error()
		}
	}
	return v
}
