package settings

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/api/peer"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/plain"
)

// lagAfter is how long a host may run another version than the ledger's before that is a problem.
const lagAfter = 10 * time.Second

// awaitEvery is how often the master checks whether the hosts have applied a change.
const awaitEvery = 20 * time.Millisecond

// maxAsked bounds the hosts that the master asks at once.
const maxAsked = 128

// NoteHostVersion records on the master which version of the settings a host has reported. It returns the ledger's
// version, which the master announces in its answer.
func (st *Store) NoteHostVersion(host haven.HostID, s peer.SettingsState) peer.SettingsID {
	latest := st.committed().identity()
	st.mu.Lock()
	defer st.mu.Unlock()
	if s.Runs == latest {
		delete(st.behindSince, host)
	} else if _, known := st.behindSince[host]; !known {
		st.behindSince[host] = time.Now()
	}
	if s.Runs.After(latest.Stamp) && s.Runs.After(st.newerOnHost.id.Stamp) {
		st.newerOnHost = hostVersion{host, s.Runs}
		st.wake()
	}
	return latest
}

// Lag returns what is wrong with a reporting host's settings, or "". Managed is false if the
// cluster and the host are both configured by files.
func (st *Store) Lag(host haven.HostID, s peer.SettingsState, now time.Time) (problem string, managed bool) {
	latest := st.committed().identity()
	st.mu.Lock()
	since, behind := st.behindSince[host]
	st.mu.Unlock()
	switch {
	case s.Problem != "":
		problem = s.Problem
	case s.Runs != latest && behind && now.Sub(since) > lagAfter:
		problem = fmt.Sprintf("it runs %s, and the ledger has %s", versionName(s.Runs), versionName(latest))
	}
	return problem, latest.Version != 0 || s.Runs.Version != 0
}

func versionName(id peer.SettingsID) string {
	if id.Version == 0 {
		return "no version"
	}
	return fmt.Sprintf("version %d", id.Version)
}

// Hosts returns the version that each host runs. Only the master has the hosts' reports.
func (st *Store) Hosts() []client.HostSettings {
	latest, now := st.committed().identity(), time.Now()
	all := []client.HostSettings{}
	for _, id := range st.d.Config.Current().HostIDs() {
		var s peer.SettingsState
		r := st.d.Evidence.ReportOf(id)
		silent := r == nil || now.Sub(r.At) > st.d.Hosts.ConnectedTimeout()
		switch {
		case id == st.d.Host:
			s, silent = st.State(), false
		case r != nil:
			s = r.Settings
		}
		all = append(all, client.HostSettings{
			Host: id, Version: s.Runs.Version, Current: s.Runs == latest, Silent: silent, Problem: s.Problem, Restart: s.Restart,
		})
	}
	return all
}

// await waits until every reporting host runs the latest version or has said why not, or until the
// limit. It returns the hosts that are behind or have a problem.
func (st *Store) await(ctx context.Context, limit time.Duration) []client.HostSettings {
	if end, ok := ctx.Deadline(); ok {
		limit = min(limit, time.Until(end)-time.Second) // The answer must still get out.
	}
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	tick := time.NewTicker(awaitEvery)
	defer tick.Stop()
	for {
		pending := slices.DeleteFunc(st.Hosts(), func(h client.HostSettings) bool { return h.Current && h.Problem == "" })
		if !slices.ContainsFunc(pending, func(h client.HostSettings) bool { return !h.Silent && h.Problem == "" }) {
			return pending
		}
		select {
		case <-ctx.Done():
			return pending
		case <-tick.C:
		}
	}
}

// askAll calls ask for each host, and groups the hosts by its answers. Empty answers are left out.
func askAll(ctx context.Context, hosts []haven.HostID, ask func(context.Context, haven.HostID) string) findings {
	answers := make([]string, len(hosts))
	peer.AskAll(hosts, maxAsked, func(i int, id haven.HostID) {
		ctx, cancel := context.WithTimeout(ctx, peer.Timeout)
		defer cancel()
		answers[i] = ask(ctx, id)
	})
	found := findings{}
	for i, text := range answers {
		if text != "" {
			found[text] = append(found[text], hosts[i])
		}
	}
	return found
}

// findings lists hosts by what was found on them.
type findings map[string][]haven.HostID

// String names the hosts and their findings, on one line of bounded length.
func (f findings) String() string {
	var lines []string
	for text, hosts := range f {
		lines = append(lines, plain.JoinAtMost(hosts, maxNamed)+": "+text)
	}
	slices.Sort(lines)
	if len(lines) > maxNamed {
		lines = append(lines[:maxNamed], fmt.Sprintf("and %d more", len(lines)-maxNamed))
	}
	return strings.Join(lines, "; ")
}
