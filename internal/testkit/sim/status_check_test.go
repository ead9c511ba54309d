package sim_test

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"math/rand/v2"
	"net"
	"net/http"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/agent"
	"github.com/haven-ha/haven/internal/cli"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/testkit/sim"
	"github.com/haven-ha/haven/test/contract/wording"
)

// statusSettles is how long a state must have lasted before the status has to be right about it.
const statusSettles = 30 * time.Second

// statusCheck is root on every host, who reads the status at random moments and compares it with the truth.
type statusCheck struct {
	*desk
	r *rand.Rand
	// obeys makes it run advised commands that change something, too.
	obeys bool
	seen  map[string]bool // the headlines, commands and findings so far

	mu      sync.Mutex
	hosts   map[haven.HostID]sim.HostTruth
	runsOn  map[haven.VMID]haven.HostID
	lastRan map[haven.VMID]time.Duration
	changed time.Duration // when a host, a fault, the master or a VM last changed
	master  *sim.Host
}

// checkStatus adds the check to a scenario that has its script.
func checkStatus(t *testing.T, s *sim.Scenario, obeys bool) {
	k := &statusCheck{
		desk: &desk{t: t}, r: rand.New(rand.NewPCG(s.Seed, 30)), obeys: obeys, seen: map[string]bool{}, lastRan: map[haven.VMID]time.Duration{},
	}
	wrap, script := s.Wrap, s.Script
	s.Wrap = func(h *sim.Host, deps *agent.Deps) {
		if wrap != nil {
			wrap(h, deps)
		}
		k.connect(h, deps)
	}
	s.Script = func(c *sim.Cluster) {
		k.Cluster, k.h = c, c.At(1)
		k.sample()
		done := make(chan struct{})
		var wg sync.WaitGroup
		repeat := func(pause func() time.Duration, do func()) {
			for {
				select {
				case <-done:
					return
				case <-time.After(pause()):
					do()
				}
			}
		}
		wg.Go(func() { repeat(func() time.Duration { return 500 * time.Millisecond }, k.sample) })
		wg.Go(func() {
			repeat(func() time.Duration { return time.Duration(k.r.Int64N(int64(statusSettles))) }, k.readAll)
		})
		script(c)
		close(done)
		wg.Wait()
	}
}

func (k *statusCheck) sample() {
	hosts, changed := k.Truth()
	runsOn, master := map[haven.VMID]haven.HostID{}, k.Master()
	for _, h := range k.Hosts() {
		for _, id := range h.Machine.Present() {
			if !h.Machine.Receives(id) {
				runsOn[id] = h.ID
			}
		}
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	if !maps.Equal(hosts, k.hosts) || !maps.Equal(runsOn, k.runsOn) || master != k.master {
		changed = k.Now()
	}
	k.hosts, k.runsOn, k.master, k.changed = hosts, runsOn, master, max(k.changed, changed)
	for id := range runsOn {
		k.lastRan[id] = k.Now()
	}
}

// moment is the truth at one reading.
type moment struct {
	hosts   map[haven.HostID]sim.HostTruth
	runsOn  map[haven.VMID]haven.HostID
	ran     map[haven.VMID]bool // within statusSettles
	vms     int                 // that have ever run
	settled bool                // nothing has changed for that long
}

// truthSince returns the truth for an answer that was asked for at a given time.
func (k *statusCheck) truthSince(asked time.Duration) moment {
	k.sample()
	k.mu.Lock()
	defer k.mu.Unlock()
	m := moment{hosts: k.hosts, runsOn: k.runsOn, vms: len(k.lastRan), ran: map[haven.VMID]bool{}, settled: asked-k.changed >= statusSettles}
	for id, at := range k.lastRan {
		if asked-at < statusSettles {
			m.ran[id] = true
		}
	}
	return m
}

func (k *statusCheck) get(path string, into any) error { return k.getFrom(k.at, path, into) }

// getFrom reads a document through a host's socket, which also works without a network.
func (d *desk) getFrom(h *sim.Host, path string, into any) error {
	ctx, cancel := context.WithTimeout(context.Background(), 20*time.Second)
	defer cancel()
	socket, _ := d.sockets.Load(h)
	transport := &http.Transport{DisableKeepAlives: true, DialContext: func(ctx context.Context, network, address string) (net.Conn, error) {
		return socket.(*localSocket).dial(ctx, network, address)
	}}
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://localhost"+path, nil)
	if err != nil {
		return err
	}
	response, err := transport.RoundTrip(request)
	if err != nil {
		return err
	}
	defer func() { _ = response.Body.Close() }()
	if response.StatusCode != http.StatusOK {
		return fmt.Errorf("%s: %s", path, response.Status)
	}
	return json.NewDecoder(response.Body).Decode(into)
}

func (k *statusCheck) readAll() {
	for _, h := range k.Hosts() {
		asked := k.Now()
		if k.at = h; !k.truthSince(asked).hosts[h.ID].Answers {
			continue
		}
		var st client.Status
		err := k.get("/v1/status", &st)
		m := k.truthSince(asked)
		if err != nil {
			if m.settled && m.hosts[h.ID].Agent {
				k.report("it does not answer: " + err.Error())
			}
			continue
		}
		for _, finding := range m.findings(st) {
			k.report(finding)
		}
		if !m.settled {
			continue
		}
		if *flagTrace && k.isNew(st.Sentence) {
			k.haven("haven status", false)
		}
		for _, line := range advisedBy(st) {
			if !k.warnedOff(st, line) {
				k.try(line, asked)
			}
		}
	}
}

func (k *statusCheck) isNew(text string) bool {
	seen := k.seen[text]
	k.seen[text] = true
	return !seen
}

func (k *statusCheck) report(finding string) {
	if k.isNew(finding) {
		k.Broken("the status on %s is wrong: %s", k.at.ID, finding)
		k.haven("haven status --verbose", false)
	}
}

// unresolved returns the summaries that are about the present.
func unresolved(st client.Status) []client.Summary {
	return slices.DeleteFunc(slices.Clone(st.Summaries), func(s client.Summary) bool { return s.Severity == client.SeverityOK })
}

var (
	calledRunning = regexp.MustCompile(`\(([^)]*)\) (?:(?:is|are) (?:left running|still there)|keeps? running)|(vm\d+) (?:is|keeps) running`)
	countedDown   = regexp.MustCompile(`(\d+) VMs? (?:is|are) down`)
	countedHere   = regexp.MustCompile(`(no|\d+) VMs? runs? on this host`)
	countsVMs     = regexp.MustCompile(`\d VMs? (is|are) (down|presumed down|starting|paused|in an unknown state)`)
	vmNumber      = regexp.MustCompile(`vm(\d+)`)
	hostName      = regexp.MustCompile(`(kvm|vote)-\d+`)
)

// number returns 0 for "no".
func number(text string) int {
	n, _ := strconv.Atoi(text)
	return n
}

// findings returns what is false in a status.
func (m moment) findings(st client.Status) (all []string) {
	if !st.Stale && st.VMsUp > len(m.ran) {
		all = append(all, fmt.Sprintf("it counts %d running VMs, but there are %d", st.VMsUp, len(m.ran)))
	}
	if !st.Stale && st.VMsUp < st.VMs && !countsVMs.MatchString(st.Sentence) {
		all = append(all, "the headline hides that VMs do not run: "+st.Sentence)
	}
	for _, s := range unresolved(st) {
		for _, claim := range calledRunning.FindAllString(s.Affected, -1) {
			for _, vm := range vmNumber.FindAllStringSubmatch(claim, -1) {
				if !m.ran[sim.VMID(number(vm[1]))] {
					all = append(all, fmt.Sprintf("%s is stopped: %s", vm[0], claim))
				}
			}
		}
	}
	if !m.settled {
		return all
	}
	return slices.Concat(all, m.wrongCounts(st), m.wrongBlame(st))
}

func (m moment) wrongCounts(st client.Status) (all []string) {
	here, mayBeDown := 0, m.vms
	for _, host := range m.runsOn {
		if host == st.Self {
			here++
		}
		if h := m.hosts[host]; h.Agent && h.Network && h.Libvirt {
			mayBeDown--
		}
	}
	if n := countedHere.FindStringSubmatch(st.Sentence); n != nil && number(n[1]) > here {
		all = append(all, fmt.Sprintf("%d VMs run there: %s", here, st.Sentence))
	}
	if n := countedDown.FindStringSubmatch(st.Sentence); n != nil && number(n[1]) > mayBeDown {
		all = append(all, fmt.Sprintf("at most %d VMs are down: %s", mayBeDown, st.Sentence))
	}
	return all
}

// accusations are the ways in which a status blames a part. If the words name no host, any host will do.
var accusations = []struct {
	words *regexp.Regexp
	works func(sim.HostTruth) bool
}{
	{
		regexp.MustCompile(`(?i)shared storage is down|use different heartbeat stores|\S+ lost its storage|\S+: no heartbeat store is usable`),
		func(h sim.HostTruth) bool { return h.Storage },
	},
	{
		regexp.MustCompile(`\S+ is cut off from (the network|the master|kvm|vote)|\S+ cannot reach each other|has been (isolated|cut off)`),
		func(h sim.HostTruth) bool { return h.Network },
	},
	{
		regexp.MustCompile(`agent on \S+ is (down|stopped)|(kvm|vote)-\d+ (has failed|does not respond|is down|has not re)|waits for (kvm|vote)-\d+|\S+ is up, but its agent`),
		func(h sim.HostTruth) bool { return h.Agent && h.Network },
	},
	{regexp.MustCompile(`(?i)store \S+ cannot vote`), func(h sim.HostTruth) bool { return h.Storage && !h.StoreSwapped }},
	{regexp.MustCompile(`\S+: fence device bmc is unreachable`), func(h sim.HostTruth) bool { return h.BMC && h.Network }},
	{regexp.MustCompile(`\S+: libvirt (cannot list|is not running)`), func(h sim.HostTruth) bool { return h.Libvirt && h.Agent }},
	{
		regexp.MustCompile(`master cannot (check|trust)|[Mm]any hosts (failed|are in trouble)|cannot reach a master`),
		func(h sim.HostTruth) bool { return h.Agent && h.Network && h.Storage },
	},
}

func (m moment) wrongBlame(st client.Status) (all []string) {
	texts := []string{st.Sentence}
	for _, s := range unresolved(st) {
		texts = append(texts, s.Title, s.Next)
	}
	for _, p := range st.Readiness.Problems {
		texts = append(texts, p.Text())
	}
	for _, a := range accusations {
		for _, words := range a.words.FindAllString(strings.Join(texts, "\n"), -1) {
			named, faulty := haven.HostID(hostName.FindString(words)), false
			for id, h := range m.hosts {
				faulty = faulty || (named == "" || named == id) && !a.works(h)
			}
			if !faulty {
				all = append(all, "it blames a working part: "+words)
			}
		}
	}
	return all
}

// advisedBy returns the haven commands of the next steps and of the fixes.
func advisedBy(st client.Status) (lines []string) {
	var texts []string
	for _, s := range unresolved(st) {
		texts = append(texts, s.Next+" "+s.Command)
	}
	for _, p := range st.Readiness.Problems {
		texts = append(texts, p.Fix)
	}
	for _, c := range wording.Commands(strings.Join(texts, "\n")) {
		if strings.HasPrefix(c.Line, "haven ") && !notSimulated.MatchString(c.Line) && c.Line != "haven restore" && c.Line != "haven status" {
			lines = append(lines, c.Line)
		}
	}
	return lines
}

// warnedOff reports whether a start is advised only for a VM that runs nowhere, and the VM does run. It also keeps the
// operator from shutting down a VM that keeps crashing, because the other checks expect it to run.
func (k *statusCheck) warnedOff(st client.Status, line string) bool {
	return slices.ContainsFunc(st.Summaries, func(s client.Summary) bool {
		if s.Command == line && strings.Contains(s.Next, "To keep it off") {
			return true
		}
		return s.Command == line && strings.Contains(s.Next, "If it runs nowhere") &&
			len(k.World.RunsOn(sim.VMID(number(vmNumber.FindStringSubmatch(line)[1])))) > 0
	})
}

// forHostThatIsOff matches the commands that are advised only if their host is off.
var forHostThatIsOff = regexp.MustCompile(`^haven (fence confirm|fence on|host release) `)

// try runs an advised command. It may find a fault, but must not be refused.
func (k *statusCheck) try(line string, asked time.Duration) {
	m := k.truthSince(asked)
	if h := k.Host(haven.HostID(hostName.FindString(line))); h != nil {
		k.h = h
	}
	shows := onlyShows.MatchString(line) || line == "haven roll status"
	switch {
	case !m.settled, shows && !k.isNew(fmt.Sprint(line, k.at.ID, k.Master() == nil)):
		return
	case strings.Contains(line, " allowed_hosts="): // It gives up a failover that the other checks expect. TestAdviceWorks follows it.
		return
	case !shows && (!k.obeys || k.r.IntN(2) == 0), forHostThatIsOff.MatchString(line) && k.h.HasPower():
		return
	}
	code, out := k.haven(line, needsPerson.MatchString(line))
	if code == cli.ExitOK && !shows {
		k.Note(k.h, "an operator has followed the status: "+line)
	}
	var again client.Status
	refused := code == cli.ExitRefused || code == cli.ExitUsage
	if refused && k.truthSince(asked).settled && k.get("/v1/status", &again) == nil && slices.Contains(advisedBy(again), line) {
		k.report(fmt.Sprintf("it advises %q, which is refused: %s", line, strings.Join(strings.Fields(out), " ")))
	}
}

// TestStatusSeeds draws faults so slowly that most states last, and follows the advice of the status.
func TestStatusSeeds(t *testing.T) {
	failedBefore := []uint64{
		1119,      // It advised a command that a cluster with its settings in files refuses.
		1135,      // P1: it advised starting a VM that had left the cluster.
		1316,      // A master without storage said that it did not respond itself.
		20820060,  // A VM counted as down although its QEMU process ran.
		20820126,  // It blamed the store, which only waited for the other host.
		20820215,  // It advised a migration that no host could take.
		20820335,  // P1: it advised trusting a BMC that still reported a false "off".
		20820410,  // A master with the wrong store blamed the other host.
		20820428,  // Like 20820335.
		208210009, // A master that had been frozen took a dead host's last heartbeat for a new one.
		208210015, // A former master refused the advised power-on, because it still tried to fence that host.
		270130018, // It advised 'haven vm start' for a VM that was paused by its storage.
		271365004, // P9: a target with a full disk could not report a start, and the running VM counted as down.
		271395030, // P9: the master's disk hung during a start, and the next master ended the outage 9 s late.
		270104023, // Without a quorum, it advised power commands for a witness without a fence device.
	}
	for _, seed := range seedsAnd(0, failedBefore...) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			t.Parallel()
			s := chaos(seed, nil)
			s.Guard, s.Cuts = true, false // Storage cuts have a stream of faults of their own, which leaves no state alone.
			if seed%4 == 2 {
				s.Hosts, s.Witnesses = 2, 0
			}
			s.Script = sim.Chaos{For: 6 * time.Minute, Every: 40 * time.Second, AtLeast: time.Minute}.Script
			checkStatus(t, &s, true)
			run(t, s)
		})
	}
}
