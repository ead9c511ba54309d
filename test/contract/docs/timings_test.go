package docs

import (
	"flag"
	"fmt"
	"math"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/haven-ha/haven/detector"
	"github.com/haven-ha/haven/election"
	"github.com/haven-ha/haven/internal/config"
)

var updateNumbers = flag.Bool("update", false, "rewrite the generated tables of the manual")

// profile is one set of numbers, of the configuration and of the detector.
type profile struct {
	name config.Profile
	c    *config.Config
	d    detector.Config
}

// profiles returns all of them, and makes sure that both agree where both have a
// number: the agent takes the configuration's.
func profiles(t *testing.T) []profile {
	t.Helper()
	all := []profile{
		{config.ProfileFast, config.Default(config.ProfileFast), detector.Fast()},
		{config.ProfileNormal, config.Default(config.ProfileNormal), detector.Normal()},
		{config.ProfileCalm, config.Default(config.ProfileCalm), detector.Calm()},
	}
	for _, p := range all {
		c, d := p.c.Detection, p.d
		for _, n := range []struct {
			name             string
			config, detector any
		}{
			{"suspect_after", c.SuspectAfter, d.SuspectAfter},
			{"silence", c.Silence, d.Silence},
			{"rounds", c.Rounds, d.Rounds},
			{"round_interval", c.RoundInterval, d.Round},
			{"interval", p.c.Heartbeat.Interval, d.HeartbeatInterval},
			{"stale_after", p.c.Heartbeat.StaleAfter, d.StaleAfter},
			{"off_readings", c.OffReadings, d.OffReadings},
			{"off_reading_gap", c.OffReadingGap, d.OffGap},
			{"probe_count", c.ProbeCount, d.ProbeCount},
			{"start_up_grace", c.StartUpGrace, d.StartupGrace},
			{"alarm_after", p.c.Holds.AlarmAfter, d.HoldAlarm},
			{"mass_failure_share", c.MassFailureShare, d.MassFailureShare},
		} {
			if n.config != n.detector {
				t.Errorf("%s, %s: the configuration says %v, the detector %v", p.name, n.name, n.config, n.detector)
			}
		}
		if err := d.Validate(); err != nil {
			t.Errorf("%s: %v", p.name, err)
		}
	}
	return all
}

// short writes a time as people do.
func short(d time.Duration) string {
	switch {
	case d >= time.Minute && d%time.Minute == 0:
		return fmt.Sprintf("%d min", d/time.Minute)
	case d < time.Second:
		return fmt.Sprintf("%d ms", d.Milliseconds())
	}
	return strconv.FormatFloat(d.Seconds(), 'f', -1, 64) + " s"
}

// grid writes a table.
type grid struct{ lines []string }

func (g *grid) row(cells ...string) {
	g.lines = append(g.lines, "| "+strings.Join(cells, " | ")+" |")
	if len(g.lines) == 1 {
		g.lines = append(g.lines, "|"+strings.Repeat("---|", len(cells)))
	}
}

// bySize is the table of what words mean in clusters of different sizes.
func bySize(t *testing.T, all []profile) string {
	t.Helper()
	sizes := []struct {
		name    string
		hosts   int
		witness bool
	}{{"2 + witness", 3, true}, {"3", 3, false}, {"5", 5, false}, {"16", 16, false}, {"50", 50, false}}
	var confs []*config.Config
	head := []string{""}
	for _, s := range sizes {
		head = append(head, s.name)
		confs = append(confs, configured(t, s.hosts, s.witness))
	}
	g := grid{}
	g.row(head...)
	row := func(name string, f func(c *config.Config) string) {
		cells := []string{name}
		for _, c := range confs {
			cells = append(cells, f(c))
		}
		g.row(cells...)
	}
	number := func(name string, f func(c *config.Config) int) {
		row(name, func(c *config.Config) string { return strconv.Itoa(f(c)) })
	}
	number("Configured hosts", func(c *config.Config) int { return len(c.Hosts) })
	number("Hypervisors", func(c *config.Config) int { return len(c.Hypervisors()) })
	number("Hosts that an observer must reach, including itself", (*config.Config).Majority)
	number("The same, with one host confirmed off", func(c *config.Config) int { return (len(c.Hosts)-1)/2 + 1 })
	number("Voters", func(c *config.Config) int { return voters(t, c) })
	number("Voters needed for a quorum", func(c *config.Config) int { return voters(t, c)/2 + 1 })
	asked := func(c *config.Config) int { return min(c.Detection.ProbeCount, len(c.Hosts)-2) }
	number("Hosts that probe a suspect, besides the master", asked)
	number("Minimum of those with a failed probe; all that were asked must report", func(*config.Config) int { return 1 })
	number("Their probes per round: agent, helper and TCP port", func(c *config.Config) int { return 3 * asked(c) })
	number("Hypervisors that may be in trouble before `mass-failure`", func(c *config.Config) int {
		d := detector.Normal()
		d.MassFailureShare = c.Detection.MassFailureShare
		return d.MassFailureAllowed(len(c.Hypervisors()))
	})
	number("Readers that must report a `storage-outage` (1 if the master has no store)", func(*config.Config) int { return 2 })
	for _, p := range all {
		row(fmt.Sprintf("Time until gossip marks a member dead, `%s`", p.name), func(c *config.Config) string {
			g := p.c.Gossip
			dead := float64(g.SuspicionMultiplier) * max(1, math.Log10(float64(len(c.Hosts)))) * g.ProbeInterval.Seconds()
			return strconv.FormatFloat(math.Round(dead*10)/10, 'f', -1, 64) + " s"
		})
	}
	if election.MaxVoters != 5 {
		t.Errorf("at most %d voters", election.MaxVoters)
	}
	return strings.Join(g.lines, "\n")
}

// byProfile is the table of what words mean in each profile.
func byProfile(all []profile) string {
	g := grid{}
	head := []string{""}
	for _, p := range all {
		head = append(head, "`"+string(p.name)+"`")
	}
	g.row(head...)
	row := func(name string, f func(p profile) string) {
		cells := []string{name}
		for _, p := range all {
			cells = append(cells, f(p))
		}
		g.row(cells...)
	}
	span := func(name string, f func(d detector.Config) time.Duration) {
		row(name, func(p profile) string { return short(f(p.d)) })
	}
	row("Report interval", func(p profile) string { return short(p.c.Detection.ReportInterval) })
	span("Silence before a host is suspected", func(d detector.Config) time.Duration { return d.SuspectAfter })
	span("Silence on all paths before `failed`", func(d detector.Config) time.Duration { return d.Silence })
	row("Failed probe rounds before `failed`", func(p profile) string { return strconv.Itoa(p.d.Rounds) })
	span("Minimum length of a round (the maximum is twice that)", func(d detector.Config) time.Duration { return d.Round })
	row("Probe timeout", func(p profile) string { return short(p.c.Detection.ProbeTimeout) })
	span("An agent's answer counts as a sign of life for", func(d detector.Config) time.Duration { return d.ProbeFresh })
	span("An answer from the helper or the TCP port counts for", func(d detector.Config) time.Duration { return d.Silence / 2 })
	span("A report of disk activity counts for", func(d detector.Config) time.Duration { return d.Silence })
	span("Heartbeat interval", func(d detector.Config) time.Duration { return d.HeartbeatInterval })
	span("A heartbeat or another observer's report is stale after", func(d detector.Config) time.Duration { return d.StaleAfter })
	row("Off readings needed for a proof", func(p profile) string { return strconv.Itoa(p.d.OffReadings) })
	span("Minimum gap between them", func(d detector.Config) time.Duration { return d.OffGap })
	span("Their maximum age", func(d detector.Config) time.Duration { return d.OffFresh })
	span("Minimum age of the last heartbeat for that proof", func(d detector.Config) time.Duration {
		return time.Duration(d.OffHeartbeatAge * float64(d.HeartbeatInterval))
	})
	span("Interval between readings of a suspect's BMC", func(d detector.Config) time.Duration { return d.PowerEvery })
	span("The same, after 30 s of suspicion", func(d detector.Config) time.Duration { return max(d.PowerEvery, 5*time.Second) })
	span("The same, after 5 min", func(d detector.Config) time.Duration { return max(d.PowerEvery, 30*time.Second) })
	span("Allowed lag of gossip", func(d detector.Config) time.Duration { return d.GossipLag })
	row("`failed` waits for gossip to notice", func(p profile) string { return map[bool]string{true: "yes", false: "no"}[p.d.WaitForGossip] })
	span("Start-up grace period", func(d detector.Config) time.Duration { return d.StartupGrace })
	span("Quiet time before `mass-failure` ends", func(d detector.Config) time.Duration { return d.MassFailureCalm })
	row("Times that a host becomes unhealthy before `flapping`", func(p profile) string { return strconv.Itoa(p.d.FlapCount) })
	span("Window for that count", func(d detector.Config) time.Duration { return d.FlapWindow })
	span("Healthy time before `flapping` ends", func(d detector.Config) time.Duration { return d.FlapCalm })
	span("Age at which a hold raises an alarm", func(d detector.Config) time.Duration { return d.HoldAlarm })
	return strings.Join(g.lines, "\n")
}

// TestTimingsPage holds docs/reference/timings.md against the code. With -update it
// rewrites the page's tables.
func TestTimingsPage(t *testing.T) {
	const path = "docs/reference/timings.md"
	all := profiles(t)
	page := read(t, path)
	for name, text := range map[string]string{"by size": bySize(t, all), "by profile": byProfile(all)} {
		before, rest, ok := strings.Cut(page, "<!-- begin "+name+" -->\n")
		body, after, ended := strings.Cut(rest, "\n<!-- end "+name+" -->")
		if !ok || !ended {
			t.Fatalf("%s has no table %q", path, name)
		}
		if body == text {
			continue
		}
		if !*updateNumbers {
			t.Errorf("%s: the table %q is not what the code says; go test ./test/contract/docs -run TestTimingsPage -update", path, name)
		}
		page = before + "<!-- begin " + name + " -->\n" + text + "\n<!-- end " + name + " -->" + after
	}
	if *updateNumbers {
		if err := os.WriteFile(filepath.Join(root, path), []byte(page), 0o644); err != nil {
			t.Fatal(err)
		}
	}
}
