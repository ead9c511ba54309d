package setup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/config"
	"github.com/haven-ha/haven/internal/daemon/handover"
	"github.com/haven-ha/haven/internal/explain/doctor"
	"github.com/haven-ha/haven/internal/plain"
	"github.com/haven-ha/haven/storagebeat"
)

// ResetPlan is what Reset needs from its caller.
type ResetPlan struct {
	// Force resets a member that the cluster cannot remove.
	Force bool
	// Confirm is asked before a membership or a cluster ends.
	Confirm func(consequence string) error
	// LeaveCluster has the cluster remove this host, and waits for that.
	LeaveCluster func(context.Context, haven.HostID) error
	// HandBackVMs has havend hand VMs back to libvirt. It returns a sentence for each VM that is affected.
	HandBackVMs func(context.Context, handover.AutostartScope) ([]string, error)
	// OperateGate has havend act on the NFS gate. It returns the status that havend found.
	OperateGate func(context.Context, handover.GateAction) (handover.GateStatus, error)
}

// ResetResult says what Reset did.
type ResetResult struct {
	// Changed is false if there was nothing to undo.
	Changed bool   `json:"changed"`
	Cluster string `json:"cluster,omitempty"`
	// Saved lists the directories that now hold the former files.
	Saved         []string `json:"saved,omitempty"`
	DeletedStores []string `json:"deleted_stores,omitempty"`
	VMs           []string `json:"vms,omitempty"`
	Warnings      []string `json:"warnings,omitempty"`
}

// UnsafeError refuses a reset that would endanger VMs.
type UnsafeError struct{ error }

// membership is what this host's files, or its agent, say about its cluster.
type membership struct {
	cluster string
	self    haven.HostID
	others  []haven.HostID
	stores  []config.Store
	managed bool
	removed bool
	// joining means that a join was interrupted before its agent could start.
	joining bool
	// hostListErr is why the host list cannot be read.
	hostListErr error
}

// isOnlyMember reports whether this host is the only member of a cluster.
func (m membership) isOnlyMember() bool {
	return m.cluster != "" && m.hostListErr == nil && len(m.others) == 0 && !m.removed && !m.joining
}

// mayHavePeers reports whether other hosts may count on this one.
func (m membership) mayHavePeers() bool {
	return (m.hostListErr != nil || len(m.others) > 0) && !m.removed && !m.joining
}

// afterLeaving says what it means for the cluster if this host leaves.
func (m membership) afterLeaving() string {
	text := fmt.Sprintf("It leaves cluster %s.", m.cluster)
	switch n := len(m.others); {
	case n == 2 && slices.ContainsFunc(m.stores, config.Store.CanVote):
		text += " The cluster then has 2 hosts. If both are hypervisors, a store becomes the third voter; see docs/guide/two-hosts.md."
	case n < 3:
		text += fmt.Sprintf(" The cluster then has %s, which is too few for a failover.", plain.Count(n, "host"))
	}
	return text
}

// resetting is one run of Reset.
type resetting struct {
	*Host
	layout
	ResetPlan
	result ResetResult
}

// Reset undoes Init or Join. It stops no VM, and moves files aside instead of deleting them. A run
// that fails or is interrupted can be repeated.
func (h *Host) Reset(ctx context.Context, p ResetPlan) (ResetResult, error) {
	r := &resetting{Host: h, layout: h.layout(), ResetPlan: p}
	unlock, err := r.lock()
	if err != nil {
		return r.result, err
	}
	defer unlock()
	err = r.reset(ctx)
	return r.result, err
}

func (r *resetting) reset(ctx context.Context) error {
	more := []string{r.file(caKeyFile), r.file(joinKeyFile), r.file(requestFile), r.data(pendingFile), r.data(bootGateFile)}
	if r.refuseLeftovers(more...) == nil && !r.hasRemovedMarker() && !r.running(ctx, agentUnit) && !r.running(ctx, helperUnit) {
		return r.stopServices(ctx) // They may be enabled, or run without being enabled.
	}
	m := r.readMembership(ctx)
	r.result.Cluster = m.cluster
	release, err := r.endMembership(ctx, m)
	if err != nil {
		return err
	}
	if err := r.checkLeaseEnded(ctx); err != nil {
		return err
	}
	r.result.Changed = true
	if err := r.stopServices(ctx); err != nil {
		return err
	}
	if m.isOnlyMember() && r.readMembership(ctx).mayHavePeers() {
		if r.Services != nil {
			_, err = r.startServices(ctx, haven.RoleHypervisor)
		}
		return errors.Join(UnsafeError{errors.New("another host has just joined the cluster, so this one was not reset")}, err)
	}
	if _, err := r.OperateGate(ctx, handover.GateRemove); err != nil {
		return err
	}
	if r.result.VMs, err = r.HandBackVMs(ctx, release); err != nil {
		return fmt.Errorf("%w. The files are still in place: fix the cause and repeat this command", err)
	}
	if release != handover.AutostartNone {
		r.dropStores(ctx, m)
	}
	if r.result.Saved, err = r.moveAside(more...); err != nil {
		return err
	}
	r.finish(ctx)
	return nil
}

// checkLeaseEnded must pass before the services stop. Without them, a lease would expire and stall the VMs.
func (r *resetting) checkLeaseEnded(ctx context.Context) error {
	status, err := r.OperateGate(ctx, handover.GateInspect)
	if err != nil {
		return err
	}
	if err := status.CheckRemovable(); err != nil {
		return UnsafeError{err}
	}
	return nil
}

func (r *resetting) warn(format string, args ...any) {
	r.result.Warnings = append(r.result.Warnings, fmt.Sprintf(format, args...))
}

// readMembership finds the host list in the configuration, in the settings cache, or at an agent whose files were deleted.
func (r *resetting) readMembership(ctx context.Context) membership {
	m := membership{removed: r.hasRemovedMarker()}
	var settings config.Settings
	var view client.Settings
	was, _ := r.readPending() // A damaged record is moved aside with the rest.
	cfg, err := config.Load(r.config, r.ConfigOptions...)
	cache, noCache := config.ReadCache(r.dataDir)
	switch {
	case err == nil:
		settings, m.managed = cfg.Settings(), cfg.Managed()
	case was.Cluster != "" && !exists(r.config):
		if m.cluster, m.joining = was.Cluster, was.Command == "join"; was.Store.Type != "" {
			m.stores = []config.Store{was.Store}
		}
		return m
	case noCache == nil:
		settings, m.managed = cache.Settings, true
	case r.Get(ctx, client.PathConfig, &view) == nil:
		settings, m.managed = view.Values, view.Source == client.SourceLedger
	case exists(r.config):
		m.hostListErr = fmt.Errorf("%s cannot be used; 'haven config check' says why", r.config)
	case !errors.Is(noCache, fs.ErrNotExist) || exists(r.data("raft")) || exists(r.data(bootGateFile)):
		m.hostListErr = fmt.Errorf("%s is missing, but %s has a cluster's data", r.config, r.dataDir)
	}
	m.cluster, m.stores, m.others = settings["cluster"], settings.Stores(), settings.Hosts()
	own := slices.DeleteFunc(settings.Hosts(), func(id haven.HostID) bool { return !r.matchesHostname(id) })
	if len(own) == 1 {
		m.self = own[0]
	}
	if err == nil {
		if id, unknown := cfg.HostOfMachine(r.Hostname); unknown == nil {
			m.self = id
		}
	}
	m.others = slices.DeleteFunc(m.others, func(id haven.HostID) bool { return id == m.self })
	return m
}

// endMembership makes sure that no cluster counts on this host, and returns which VMs get their libvirt autostart back.
func (r *resetting) endMembership(ctx context.Context, m membership) (handover.AutostartScope, error) {
	switch {
	case m.isOnlyMember():
		return handover.AutostartAll, r.Confirm(fmt.Sprintf("Cluster %s has no other host, and ends. VMs keep running, unprotected.", m.cluster))
	case m.joining:
		r.warn("A join was interrupted. If 'haven host list' in cluster %s shows this host, remove it there with 'haven host remove'.", m.cluster)
		return handover.AutostartNone, nil
	case !m.mayHavePeers():
		return handover.AutostartNone, nil
	case m.managed && m.self != "" && r.awaitMaster(ctx):
		return handover.AutostartNone, r.leave(ctx, m)
	case r.hasRemovedMarker():
		return handover.AutostartNone, nil
	case r.Force:
		return r.forceLeave(ctx, m)
	}
	why := fmt.Sprintf("this host is in cluster %s with %s, ", m.cluster, plain.JoinAtMost(m.others, 3))
	switch {
	case m.hostListErr != nil:
		why = fmt.Sprintf("this host may be in a cluster: %v", m.hostListErr)
	case !m.managed:
		why += "whose host list is in files. Run 'haven config adopt', and repeat this command"
	case m.self == "":
		why += "but is now called " + r.Hostname + ". Give it its name back, and repeat this command"
	default:
		why += "and reaches no master to leave it. Check 'haven status', and repeat this command"
	}
	return "", UnsafeError{fmt.Errorf("%s. Nothing was changed, because the cluster would take this host for failed. "+
		"If it has removed this host already, or all of its agents are stopped for good, add --force", why)}
}

// masterTimeout is enough for an election, or for an agent to learn of its removal and exit.
const masterTimeout = 15 * time.Second

// awaitMaster reports whether this host's agent reaches a master.
func (r *resetting) awaitMaster(ctx context.Context) (reached bool) {
	_ = poll(ctx, min(masterTimeout, r.Timeout), func(ctx context.Context) error {
		var st client.Status
		if reached = r.Get(ctx, "/v1/status", &st) == nil && st.Master != "" && !st.Stale; reached || !r.running(ctx, agentUnit) {
			return nil
		}
		return errors.New("no master")
	})
	return reached
}

// leave has the master remove this host, which it refuses while VMs depend on it. The agent then
// hands back the VMs that stay, wipes the cluster's secrets and exits.
func (r *resetting) leave(ctx context.Context, m membership) error {
	if err := r.Confirm(m.afterLeaving()); err != nil {
		return err
	}
	if err := r.LeaveCluster(ctx, m.self); err != nil {
		return err
	}
	r.Progress("The cluster has removed this host. Waiting for its agent to stop.")
	return poll(ctx, r.Timeout, func(ctx context.Context) error {
		if !r.hasRemovedMarker() || r.running(ctx, agentUnit) {
			return errors.New("the agent has not stopped; see 'journalctl -u havend', and repeat this command")
		}
		return nil
	})
}

// forceLeave ends a membership without asking the cluster, for --force. This host's VMs get their autostart back
// only if no other agent remains that could restart them (P1).
func (r *resetting) forceLeave(ctx context.Context, m membership) (handover.AutostartScope, error) {
	r.Progress("Looking for other agents of the cluster.")
	release, text := handover.AutostartNone, "Its cluster is not asked. If that runs and still lists this host, it may POWER IT OFF."
	switch other, err := r.otherAgent(ctx, m); {
	case other != "":
		if _, err := r.HandBackVMs(ctx, handover.AutostartCheckOnly); err != nil {
			return "", UnsafeError{fmt.Errorf("%w. The agent on %s still runs, and could start them a second time. Nothing was changed. "+
				"Run 'systemctl start havend' and repeat this command; or, to end the whole cluster, first stop havend on every host", err, other)}
		}
		r.warn("The cluster still runs on %s. If it lists this host, it may power it off; see \"Remove a host\" in docs/reference/operations.md.", other)
	case err != nil:
		text += fmt.Sprintf(" Other agents may still run: %v.", err)
		if _, owns := r.HandBackVMs(ctx, handover.AutostartCheckOnly); owns != nil {
			text += fmt.Sprintf(" Also, %v. Their autostart stays off.", owns)
		}
		r.warn("No autostart was restored, because other agents may still run: %v.", err)
	default:
		release = handover.AutostartCurrentBoot
	}
	return release, r.Confirm(text)
}

// otherAgent returns a host whose agent answers or writes heartbeats. An error means that there may be one.
func (r *resetting) otherAgent(ctx context.Context, m membership) (string, error) {
	if m.hostListErr != nil {
		return "", m.hostListErr
	}
	seen, failed := r.Examine(ctx, r.config)
	if failed == nil && (len(seen.Facts) == 0 || len(seen.Facts[0].Reach) < len(m.others)) {
		failed = errors.New("not all hosts could be asked")
	}
	for i := range seen.Facts {
		for _, to := range seen.Facts[i].Reach {
			if to.GossipTCP == doctor.AnswerOpen {
				return string(to.To), nil
			}
			// Without a store, only a refused connection shows that an agent is stopped (P5).
			if to.GossipTCP != doctor.AnswerRefused && len(m.stores) == 0 {
				failed = fmt.Errorf("%s does not answer", to.To)
			}
		}
	}
	for _, s := range m.stores {
		host, err := r.activeWriter(ctx, s, func(e storagebeat.Entry) bool {
			return e.Host != string(m.self) && e.Heartbeat.Writer == storagebeat.WriterAgent
		})
		if host != "" {
			return host, nil
		}
		failed = cmp.Or(failed, err)
	}
	return "", failed
}

// dropStores deletes the stores of a cluster that has ended, if no other host has ever written to them.
func (r *resetting) dropStores(ctx context.Context, m membership) {
	for _, s := range m.stores {
		found, err := r.readStore(ctx, s)
		switch {
		case errors.Is(err, storagebeat.ErrNoIdentity), err == nil && found.Identity.Cluster != m.cluster:
			continue
		case err != nil:
		case slices.ContainsFunc(found.Heartbeats, func(b storagebeat.RawHeartbeat) bool { return b.Host != m.self }):
			err = errors.New("other hosts have used it")
		default:
			err = r.DeleteStore(ctx, s, m.cluster, 0)
		}
		if err != nil {
			r.warn("The store %s was kept: %v. When no host needs it, %s", s.Location(), err, deleteAdvice(s, m.cluster))
			continue
		}
		r.result.DeletedStores = append(r.result.DeletedStores, s.Location())
	}
}

// finish stops the service that holds the watchdog open, and reports the units and files that remain.
func (r *resetting) finish(ctx context.Context) {
	if r.Services != nil {
		if err := errors.Join(r.Services.StopWatchdogHolder(ctx), os.RemoveAll(r.WatchdogFile)); err != nil {
			r.warn("The watchdog is not armed, but its service may run until the next boot: %v.", err)
		}
	}
	if r.running(ctx, unfenceUnit) {
		r.warn("%s no longer restores this host's access to reserved disks at boot.", unfenceUnit)
	}
	if kept, _ := os.ReadDir(r.data(asideDir)); len(kept) > 0 {
		r.result.VMs = append(r.result.VMs, "Earlier definitions of VMs stay in "+r.data(asideDir)+".")
	}
}
