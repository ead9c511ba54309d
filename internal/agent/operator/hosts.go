package operator

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/api"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/plain"
	"github.com/haven-ha/haven/internal/recovery"
)

func (cm *Commands) arm(armed bool) func(context.Context, *api.Call, client.Act) error {
	return func(ctx context.Context, _ *api.Call, q client.Act) error {
		return cm.audit.commitAudited(ctx, ledger.SetArmed{Armed: armed, Now: !armed && q.Now, By: q.By, Reason: q.Reason, At: time.Now()})
	}
}

// maintenance returns the handler that starts or ends a host's maintenance.
func (cm *Commands) maintenance(on bool) func(context.Context, *api.Call, client.Act) error {
	return func(ctx context.Context, c *api.Call, q client.Act) error {
		id, err := cm.namedHost(c)
		if err != nil {
			return err
		}
		if on {
			if err := cm.checkMaintenance(ctx, id, q); err != nil {
				return err
			}
		}
		return cm.audit.commitAudited(ctx, ledger.SetMaintenance{
			Host: id, On: on, VMs: ledger.MaintenanceVMs(q.VMs), By: q.By, Reason: q.Reason, At: time.Now(),
		})
	}
}

// beginMaintenance starts a host's maintenance, and warns if the other hosts need it for their storage.
func (cm *Commands) beginMaintenance(ctx context.Context, c *api.Call, q client.Act) (done client.Done, err error) {
	host := haven.HostID(c.Path("host"))
	serves := recovery.Serves(cm.d.Planner.ServedStorage()[host])
	if why := cmp.Or(serves, cm.d.Planner.CephOn(host).Obstacle()); why != "" {
		done.Notes = []string{fmt.Sprintf("Do not reboot or power off %s yet: %s. To see when that changes, run 'haven status'.", host, why)}
	}
	return done, cm.maintenance(true)(ctx, c, q)
}

// endMaintenance ends a host's maintenance, and says what becomes of the guests that have not finished shutting down.
func (cm *Commands) endMaintenance(ctx context.Context, c *api.Call, q client.Act) (done client.Done, err error) {
	var names []string
	cm.d.Ledger.View(func(s *ledger.State, _ ledger.Position) {
		for _, vm := range s.StillShuttingDown(haven.HostID(c.Path("host"))) {
			names = append(names, vm.Name)
		}
	})
	if len(names) > 0 {
		slices.Sort(names)
		done.Notes = []string{fmt.Sprintf("Still running, although asked to shut down: %s. Haven starts a guest again if it powers off within %s; "+
			"after that, it stays off. To shut one down and keep it off, use 'haven vm shutdown'.",
			plain.JoinAtMost(names, 10), plain.Duration(ledger.LateShutdownWindow))}
	}
	return done, cm.maintenance(false)(ctx, c, q)
}

func (cm *Commands) namedHost(c *api.Call) (haven.HostID, error) {
	id := haven.HostID(c.Path("host"))
	known := false
	cm.d.Ledger.View(func(s *ledger.State, _ ledger.Position) { known = s.Hosts[id] != nil })
	if _, ok := cm.d.Config.Current().Host(id); !ok && !known {
		return "", fmt.Errorf("host %q: %w", id, haven.ErrNotFound)
	}
	return id, nil
}

// releaseFenced makes a fenced host eligible for VMs again.
func (cm *Commands) releaseFenced(ctx context.Context, c *api.Call, q client.Act) error {
	id, err := cm.namedHost(c)
	if err != nil {
		return err
	}
	var fenced *ledger.Fenced
	cm.d.Ledger.View(func(s *ledger.State, _ ledger.Position) {
		if h := s.Hosts[id]; h != nil {
			fenced = h.Fenced
		}
	})
	if fenced == nil {
		return api.Refused("%s is not waiting to be released after fencing", id)
	}
	return cm.audit.commitAudited(ctx, ledger.ReleaseFenced{Host: id, Incident: fenced.Incident, By: q.By, Reason: q.Reason, At: c.At})
}

// releaseHost tells the cluster to stop waiting for a host to report after the ledger was restored.
func (cm *Commands) releaseHost(ctx context.Context, c *api.Call, q client.Act) error {
	id, err := cm.namedHost(c)
	if err != nil {
		return err
	}
	if err := cmp.Or(requireName(q), cm.CheckConfirmation(ctx, id, q)); err != nil {
		return err
	}
	return cm.audit.commitAudited(ctx, ledger.ReleaseHost{Host: id, By: q.By, At: time.Now()})
}

// trustPower makes Haven trust a host's fence devices again. That takes effect at once only if the host's
// agent reports and the devices read "on", which shows that their readings are right. Otherwise the
// request is recorded for later, and a note in the response says so (P2).
func (cm *Commands) trustPower(ctx context.Context, c *api.Call, q client.Act) (done client.Done, err error) {
	id, err := cm.namedHost(c)
	if err != nil {
		return done, err
	}
	unverified := cm.d.Power.Verify(ctx, id)
	if unverified == nil {
		clears := cm.d.Power.LedgerTrust(id).ClearCount + 1
		return done, cm.audit.commitAudited(ctx, ledger.LearnPower{Host: id, By: q.By, Reason: q.Reason, At: c.At, NewClearCount: clears})
	}
	when := fmt.Sprintf(`once %s reports and the BMC reads "on". If you have checked that the host is off, and its VMs must restart now, run: haven fence confirm %[1]s`, id)
	done.Notes = []string{fmt.Sprintf("Nothing changes for %s yet, because %v. The trust takes effect %s", id, unverified, when)}
	return done, cm.audit.commitAudited(ctx, ledger.RequestTrust{Host: id, Request: cm.d.Power.TrustRequest(id, q.By), Reason: q.Reason, At: c.At})
}
