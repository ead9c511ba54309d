package views

import (
	"cmp"
	"context"
	"slices"
	"strings"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/agent/master"
	"github.com/haven-ha/haven/internal/api"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/recovery"
)

// CheckMigration asks the hosts where the running VM with a name or UUID could migrate, and adds the
// result to its view.
func (vw *Views) CheckMigration(ctx context.Context, all []client.VM, name string) {
	i := slices.IndexFunc(all, func(v client.VM) bool {
		return v.State == haven.VMRunning && v.Manager == "" && (v.Name == name || strings.EqualFold(string(v.VM), name))
	})
	m := vw.d.Master.CurrentTerm()
	if i < 0 || m == nil {
		return
	}
	v := &all[i]
	resume := api.Pause(ctx)
	vw.d.Master.CheckMigrations(ctx, 0, master.WithIDs(v.VM))
	resume()
	in, reports := vw.d.Master.CurrentInput(m)
	vw.d.Ledger.View(func(s *ledger.State, _ ledger.Position) {
		vw.d.Master.FillLedgerViews(s, &in, reports)
		v.MigrationTargets = migrationTargets(s, in, v)
	})
}

func migrationTargets(s *ledger.State, in recovery.Input, v *client.VM) (all []client.MigrationTargets) {
	check := in.MigrationCheckOf(v.VM, v.Owner)
	obstacles := recovery.MigrationObstacles(s, in, haven.VMInfo{ID: v.VM, Name: v.Name}, v.Owner)
	for _, host := range s.HostIDs() {
		var t client.MigrationTargets
		switch result, doubted := check.Targets[host]; {
		case host == v.Owner || s.Hosts[host].Role == haven.RoleWitness:
			continue
		case obstacles[host] != "":
			t.Possible, t.Detail = haven.No, obstacles[host]
		case check.CanLeave.Met != haven.Yes:
			t.Detail = cmp.Or(check.CanLeave.Problem, "its host did not answer")
		case doubted || !in.Hosts[host].Connected:
			t.Detail = cmp.Or(result.String(), "the check got no answer there")
		default:
			t.Possible, t.Detail = haven.Yes, check.OneWay[host].String()
		}
		i := slices.IndexFunc(all, func(o client.MigrationTargets) bool { return o.Possible == t.Possible && o.Detail == t.Detail })
		if i < 0 {
			i, all = len(all), append(all, t)
		}
		all[i].Hosts = append(all[i].Hosts, host)
	}
	return all
}
