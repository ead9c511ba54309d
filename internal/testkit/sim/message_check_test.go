package sim_test

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/haven-ha/haven/internal/agent"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/notify"
	"github.com/haven-ha/haven/internal/testkit/sim"
	"github.com/haven-ha/haven/test/contract/wording"
)

const (
	// commandIsSentWithin is how long the status may ask for a command without a message.
	commandIsSentWithin = 2 * time.Minute
	// lastMessageWithin is how long after the last change its message may take.
	lastMessageWithin = 150 * time.Second
	statusSampleEvery = 5 * time.Second
)

// messageCheck reads every message for people, and compares it with the status.
type messageCheck struct {
	*desk
	box mailbox

	mu       sync.Mutex
	messages []notify.Event
	asked    map[string]time.Duration // since when the status asks for each command
	missed   map[string]bool
	// latest is the last status that was sampled, and changed is when its entries last differed from those before.
	latest  client.Status
	changed time.Duration
}

// checkMessages adds the check to a scenario that has its script.
func checkMessages(t *testing.T, s *sim.Scenario) {
	k := &messageCheck{desk: &desk{t: t}, missed: map[string]bool{}}
	k.box.read = k.read
	wrap, script := s.Wrap, s.Script
	s.Wrap = func(h *sim.Host, deps *agent.Deps) {
		if wrap != nil {
			wrap(h, deps)
		}
		k.connect(h, deps)
		k.box.wrap(h, deps)
	}
	s.Script = func(c *sim.Cluster) {
		k.mu.Lock()
		k.Cluster = c
		k.mu.Unlock()
		ctx, stop := context.WithCancel(context.Background())
		var sampling sync.WaitGroup
		sampling.Go(func() {
			for ctx.Err() == nil {
				k.sample()
				c.Sleep(statusSampleEvery)
			}
		})
		script(c)
		k.checkLastMessage()
		stop()
		sampling.Wait()
	}
}

func (k *messageCheck) statusOn(h *sim.Host) (st client.Status, ok bool) {
	hosts, _ := k.Truth()
	return st, hosts[h.ID].Answers && k.getFrom(h, "/v1/status", &st) == nil
}

// sample reads the status of the master or, without one, of the first host that answers.
func (k *messageCheck) sample() {
	hosts := k.Hosts()
	if m := k.Master(); m != nil {
		hosts = []*sim.Host{m}
	}
	var st client.Status
	for _, h := range hosts {
		var ok bool
		if st, ok = k.statusOn(h); ok {
			break
		}
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	if !slices.Equal(entriesOf(st), entriesOf(k.latest)) {
		k.changed = k.Now()
	}
	asked := map[string]time.Duration{}
	for _, command := range commandsAskedBy(st) {
		since, known := k.asked[command]
		if !known {
			since = k.Now()
		}
		asked[command] = since
		sent := slices.ContainsFunc(k.messages, func(e notify.Event) bool { return strings.Contains(adviceIn(e), command) })
		if k.Now()-since >= commandIsSentWithin && !sent && !k.missed[command] {
			k.missed[command] = true
			k.Broken("the status on %s has asked for %q for two minutes, but no message has: %s", st.Self, command, st.Sentence)
		}
	}
	k.asked, k.latest = asked, st
}

func entriesOf(st client.Status) (all []string) {
	for _, s := range unresolved(st) {
		all = append(all, fmt.Sprint(st.Master, s.Title, s.Severity, s.Command))
	}
	if st.Readiness != nil {
		all = append(all, string(st.Readiness.State))
	}
	return all
}

func needsSomebody(s client.Summary) bool {
	return s.Severity == client.SeverityWarning || s.Severity == client.SeverityCritical
}

func commandsAskedBy(st client.Status) (all []string) {
	for _, s := range st.Summaries {
		switch {
		case !needsSomebody(s):
		case s.Command != "":
			all = append(all, s.Command)
		case s.Of == "readiness":
			all = append(all, changingCommands(s.Next)...)
		}
	}
	return all
}

func adviceIn(e notify.Event) string { return strings.Join(append([]string{e.Do}, e.Also...), "\n") }

// changingCommands returns the commands in a text that do more than show something.
func changingCommands(text string) (all []string) {
	for _, c := range wording.Commands(text) {
		if !onlyShows.MatchString(c.Line) && c.Line != "haven status" && c.Line != "haven roll status" {
			all = append(all, c.Line)
		}
	}
	return all
}

func adviceOfStatus(st client.Status) string {
	var texts []string
	for _, s := range st.Summaries {
		texts = append(texts, s.Next+" "+s.Command)
	}
	for _, p := range st.Readiness.Problems {
		texts = append(texts, p.Fix)
	}
	if st.Capacity != nil {
		texts = append(texts, st.Capacity.Sentence)
	}
	return strings.Join(texts, "\n")
}

// read checks a message against the status of its sender, as it arrives.
func (k *messageCheck) read(from *sim.Host, e notify.Event) {
	k.mu.Lock()
	k.messages = append(k.messages, e)
	started, before := k.Cluster != nil, k.latest
	k.mu.Unlock()
	if !started {
		return
	}
	k.Note(from, "message: "+showMessage(e))
	st, ok := k.statusOn(from)
	if !ok || st.Stale != before.Stale || time.Since(e.Time) > time.Second { // The status is no longer the one that it was made from.
		return
	}
	for _, command := range changingCommands(adviceIn(e)) {
		if !strings.Contains(adviceOfStatus(st), command) && (before.Readiness == nil || !strings.Contains(adviceOfStatus(before), command)) {
			k.Broken("a message asks for %q, but the status does not: %s", command, showMessage(e))
		}
	}
}

func showMessage(e notify.Event) string {
	return fmt.Sprintf("%s [%s] %s | %s | %s", strings.ToUpper(e.Severity.String()), e.Kind, e.Title, e.Text, strings.ReplaceAll(adviceIn(e), "\n", " | "))
}

// checkLastMessage waits until the status has stopped changing, and checks that the messages have caught up with it.
func (k *messageCheck) checkLastMessage() {
	ended := k.Now()
	for settled := false; !settled; k.Sleep(statusSampleEvery) {
		if k.Now()-ended > 30*time.Minute {
			k.Broken("the status keeps changing")
			return
		}
		k.mu.Lock()
		settled = k.Now()-max(k.changed, ended) >= lastMessageWithin
		k.mu.Unlock()
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	about := slices.DeleteFunc(slices.Clone(k.messages), func(e notify.Event) bool { return e.Audience != notify.OnlyBrief })
	st := k.latest
	if len(about) == 0 || st.Readiness == nil {
		return
	}
	last := about[len(about)-1]
	wrong := func(why string) {
		k.Broken("the last message %s: %s. The status says: %s", why, showMessage(last), st.Sentence)
	}
	if last.Severity == notify.Critical && st.Healthy && len(unresolved(st)) == 0 {
		wrong("is critical")
	}
	if strings.Contains(last.Title+last.Text, "hosts are healthy") && st.HostsUp < st.Hosts && slices.ContainsFunc(st.Summaries, needsSomebody) {
		wrong("calls all hosts healthy")
	}
	for _, command := range changingCommands(adviceIn(last)) {
		if !strings.Contains(adviceOfStatus(st), command) {
			wrong("asks for " + command)
		}
	}
}
