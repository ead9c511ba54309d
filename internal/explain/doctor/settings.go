package doctor

import (
	"fmt"

	"github.com/haven-ha/haven/internal/plain"
)

// Settings describes the version of the cluster's settings that a host runs.
type Settings struct {
	Version uint64 `json:"version"`
	// Recent means that the host applied the version seconds ago, so other hosts may not have it yet.
	Recent bool `json:"recent,omitempty"`
	// Problem is why the host cannot use or save the latest version.
	Problem string `json:"problem,omitempty"`
	// Restart lists keys that take effect only when its agent restarts.
	Restart []string `json:"restart,omitempty"`
}

// checkSettings finds the hosts that lag behind the ledger's settings. Managed is false if all hosts
// are configured by their files.
func checkSettings(b *reportBuilder, s *Collected) (managed, differs bool) {
	var latest uint64
	settled := false // the latest version has had time to reach every host
	for i := range s.Facts {
		if own := s.Facts[i].Config.Settings; own.Version > latest {
			latest, settled = own.Version, !own.Recent
		} else if own.Version == latest {
			settled = settled || !own.Recent
		}
	}
	for i := range s.Facts {
		f := &s.Facts[i]
		own := f.Config.Settings
		switch {
		case own.Problem != "":
			differs = true
			b.fail(f.Host, "the cluster's settings are not fully in force: "+own.Problem,
				"It may act on old settings, now or after a restart.", "Correct the cause; the agent tries again by itself. 'haven config rollback' undoes a change.")
		case own.Version < latest && settled && f.Agent:
			differs = true
			b.fail(f.Host, fmt.Sprintf("it has not received version %d of the cluster's settings", latest),
				"It acts on old settings.", "Check that it reaches the master: 'haven hosts "+string(f.Host)+"'.")
		}
		if len(own.Restart) > 0 {
			b.warn(f.Host, "changed settings wait for a restart of its agent: "+plain.JoinAtMost(own.Restart, 5),
				"The agent runs with the old values.", "Restart the agents one at a time: 'systemctl restart havend'.")
		}
	}
	return latest > 0, differs
}
