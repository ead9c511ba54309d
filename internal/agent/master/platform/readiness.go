package platform

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/config"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/plain"
	"github.com/haven-ha/haven/internal/recovery/takeover"
	"github.com/haven-ha/haven/vmrestart"
)

const (
	maxProblemText = 400
	namedGuests    = 3
)

func problem(cause client.Cause, level client.ProblemLevel, host haven.HostID, detail, fix string) client.ReadinessProblem {
	p := client.ReadinessProblem{Cause: cause, Level: level, Detail: plain.Clip(detail, maxProblemText), Fix: fix}
	if host != "" {
		p.Hosts = []haven.HostID{host}
	}
	return p
}

// Problems returns what would keep the cloud manager from recovering guests, each about one host
// or about all. Only the master knows them.
func (p *Manager) Problems() (all []client.ReadinessProblem) {
	cfg, s := p.d.Config.Current(), p.current()
	title := cfg.Platform.Type.Title()
	switch {
	case cfg.Platform.Type == "":
		return nil
	case s == nil:
		return append(all, problem(client.CauseStarting, client.LevelPending, "", title+" has not been checked yet", ""))
	case errors.Is(s.err, vmrestart.ErrLoginRefused):
		return append(all, problem(client.CausePlatformLogin, client.LevelBlocking, "", fmt.Sprintf("%s cannot be used: %v", title, s.err),
			"Correct the credentials or the account. Unchanged credentials are tested only every 15 minutes, because failed logins can lock the account"))
	case s.err != nil:
		return append(all, problem(client.CausePlatformLogin, client.LevelBlocking, "", fmt.Sprintf("%s cannot be used: %v", title, s.err),
			"Check that its API is up, and the address and credentials in the platform section"))
	}
	for _, found := range s.problems {
		level := client.LevelWarning
		if found.Blocking {
			level = client.LevelBlocking
		}
		causes := map[string]client.Cause{
			"host": client.CausePlatformHost, "competing-ha": client.CausePlatformCompetes,
			"capacity": client.CausePlatformCapacity, "cleanup": client.CausePlatformMarked,
		}
		all = append(all, problem(cmp.Or(causes[found.Kind], client.CausePlatformLogin), level, hostNamed(cfg, found.Host), found.Text, found.Fix))
	}
	for _, id := range cfg.HostIDs() {
		all = append(all, s.guestProblems(cfg, id)...)
	}
	return append(all, p.stillMarkedDown(cfg)...)
}

// guestProblems compares a host's domains with the manager's listing.
func (s *survey) guestProblems(cfg *config.Config, id haven.HostID) (all []client.ReadinessProblem) {
	l, title := s.hosts[id], cfg.Platform.Type.Title()
	if l.mismatched {
		all = append(all, problem(client.CausePlatformHost, client.LevelBlocking, id,
			fmt.Sprintf("none of the guests that run here are on %s in %s", l.name, title), "Correct hosts.{host}.platform_name"))
	}
	var left []string
	for _, g := range l.guests {
		if takeover.Plan(&cfg.Platform, g, "").Result == ledger.GuestNotMoved {
			left = append(left, g.Name)
		}
	}
	if more := len(left) - namedGuests; more > 0 {
		left = append(left[:namedGuests], fmt.Sprintf("%d more", more))
	}
	if len(left) > 0 {
		all = append(all, problem(client.CausePlatformImageDisks, client.LevelBlocking, id,
			"guests that boot from an image would not be evacuated: "+strings.Join(left, ", "),
			"Set platform.image_disks to shared or rebuild, or give these servers the metadata HA_Enabled=False"))
	}
	return all
}

// stillMarkedDown returns a warning for each host that has rebooted after a failure, but that Haven still has marked as down
// in the cloud manager.
func (p *Manager) stillMarkedDown(cfg *config.Config) (all []client.ReadinessProblem) {
	views := p.d.Hosts(p.d.Consensus.Leading())
	awaited := "its compute service has not cleaned up yet"
	if cfg.Platform.Type == haven.ManagerCloudStack {
		awaited = "cloudstack-agent has not connected yet"
	}
	p.d.Ledger.View(func(s *ledger.State, _ ledger.Position) {
		for _, id := range s.HostIDs() {
			h := s.Hosts[id]
			if t := h.Takeover(); t != nil && h.Platform.MarkedDownAs != "" && h.Boot != t.Boot && t.Manager == cfg.Platform.Type && cfg.PlatformName(id) != "" {
				why := cmp.Or(takeover.WhyMarkStays(s, h, views[id]), h.Platform.Call.Detail, awaited)
				all = append(all, problem(client.CausePlatformMarked, client.LevelWarning, id,
					fmt.Sprintf("still marked down in %s: %s", cfg.Platform.Type.Title(), why), "Haven clears the mark by itself. Check that the cloud manager's agent runs on {host}"))
			}
		}
	})
	return all
}

// hostNamed returns the host that the manager knows by a name, or "".
func hostNamed(cfg *config.Config, name string) haven.HostID {
	ids := cfg.HostIDs()
	if i := slices.IndexFunc(ids, func(id haven.HostID) bool { return name != "" && cfg.PlatformName(id) == name }); i >= 0 {
		return ids[i]
	}
	return ""
}
