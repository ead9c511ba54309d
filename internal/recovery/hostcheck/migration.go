package hostcheck

import (
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/api/peer"
	"github.com/haven-ha/haven/internal/recovery"
)

// Departure describes a running VM that is to migrate, with its host's report of what a target must provide.
type Departure struct {
	peer.MigrationNeeds
	VM   haven.VMInfo
	From haven.HostID
	At   time.Time
}

// Results holds each host's answers about needs. A missing answer counts as Unknown.
type Results map[haven.HostID]map[haven.Need]haven.NeedCheck

// Check returns to which hosts the VM can migrate. It compares the needs that the source host reported with the
// other hosts' answers in results, and with their capabilities.
func (d Departure) Check(results Results, hosts map[haven.HostID]recovery.HostView) recovery.MigrationCheck {
	c := recovery.MigrationCheck{
		At: d.At, From: d.From, DefinitionSHA: d.VM.DefinitionSHA, CanLeave: d.CanLeave,
		Targets: map[haven.HostID]haven.NeedCheck{}, OneWay: map[haven.HostID]haven.NeedCheck{},
	}
	for _, f := range d.Failures {
		c.Failures = append(c.Failures, recovery.MigrationFailure{
			To: f.To, Epoch: f.Epoch, At: d.At.Add(-f.Age.Duration()), Detail: f.Detail, Repeats: f.Repeats, AnyTarget: f.AnyTarget,
		})
	}
	for host, answers := range results {
		if host == d.From {
			continue
		}
		worst := haven.NeedCheck{Met: haven.Yes}
		if missing := notOffered(d.Needs, hosts[host].Capabilities); len(missing) > 0 {
			worst = missing[0]
		}
		for _, need := range d.Needs.Host {
			switch answer := answers[need]; {
			case need.Kind == haven.NeedWayBack:
				if answer.Met == haven.No {
					c.OneWay[host] = answer
				}
			case answer.Met != haven.Yes && worst.Met != haven.No:
				worst = answer
			}
		}
		if worst.Met != haven.Yes {
			c.Targets[host] = worst
		}
	}
	return c
}
