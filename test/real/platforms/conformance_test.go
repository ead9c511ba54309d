package platforms

import (
	"errors"
	"maps"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/testkit/must"
	"github.com/haven-ha/haven/test/real/openstack"
	"github.com/haven-ha/haven/vmrestart"
)

// site is a cloud with the hosts c1, c2 and c3, and pages of two items, as its operator sees it.
type site interface {
	boot(name, host string) (id string)
	remove(id string)
	crash(id string) // and the manager has noticed
	powerOff(host string)
	powerOn(host string)
	runsOn(id string) string // empty if it does not run
	recoveries(id string) int
}

// subject is a client with its site.
type subject struct {
	site
	vmrestart.Platform
	wire     *wire
	recovery string // matches the request that starts a guest elsewhere
}

func wantError(t *testing.T, err error, text string) {
	t.Helper()
	if err == nil || !strings.Contains(err.Error(), text) {
		t.Errorf("got error %v, want one with %q", err, text)
	}
}

// conform tests what the master relies on in every vmrestart.Platform.
func conform(t *testing.T, s subject) {
	conformNames(t, s)
	ids := map[string]string{}
	for _, name := range []string{"web", "db", "lost reply", "deleted", "crashed"} {
		ids[name] = s.boot(name, "c1")
	}
	bystander := s.boot("bystander", "c2")
	guests := s.guests(t, "c1")
	if got, want := slices.Sorted(maps.Keys(guests)), slices.Sorted(maps.Keys(ids)); !slices.Equal(got, want) {
		t.Fatalf("c1 has %q, want %q", got, want)
	}
	for name, g := range guests {
		if g.ID != ids[name] || string(g.VM) != g.ID || g.Domain == "" || g.Stopped || g.System || g.Skip != "" {
			t.Errorf("guest %s is %+v", name, g)
		}
	}

	s.crash(ids["crashed"])
	_, err := s.Send(t.Context(), vmrestart.Call{Step: vmrestart.StepRestart, Host: "c1", Guest: guests["crashed"]})
	must.NoError(t, err)
	openstack.Until(t, "the crashed guest to run", func() bool { return s.runsOn(ids["crashed"]) != "" })
	for _, name := range []string{"crashed", "deleted"} {
		s.remove(ids[name])
		if p := s.follow(t, guests[name], "c1"); p.Phase != vmrestart.PhaseGone {
			t.Errorf("a deleted guest is %+v", p)
		}
		delete(guests, name)
	}

	s.powerOff("c1")
	s.markDown(t, "c1")
	conformFaults(t, s, guests["lost reply"])
	for _, name := range slices.Sorted(maps.Keys(guests)) {
		g := guests[name]
		p := s.follow(t, g, "c1")
		if on := s.runsOn(g.ID); p.Phase != vmrestart.PhaseDone || p.Stopped || p.Host != on || on == "c1" || s.recoveries(g.ID) != 1 {
			t.Errorf("%s is %+v, runs on %q, and was recovered %d times", name, p, on, s.recoveries(g.ID))
		}
	}
	if s.runsOn(bystander) != "c2" || s.recoveries(bystander) != 0 {
		t.Error("a guest of another host was touched")
	}
	// Nova's mark must stay until its agent has cleaned up. CloudStack's must go before its agent can connect.
	waits := s.Manager() == haven.ManagerNova
	if h := s.host(t, "c1"); !h.Marked || (h.UpStep == "") != waits || waits && h.Detail == "" {
		t.Errorf("before its return, c1 is %+v", h)
	}
	s.bringBack(t, "c1")
	if on := s.runsOn(s.boot("new", "c1")); on != "c1" {
		t.Errorf("a new guest for c1 runs on %q", on)
	}
}

func conformNames(t *testing.T, s subject) {
	problems, err := s.Check(t.Context(), []string{"c1", "c2", "C3.example.org"})
	must.NoError(t, err)
	if len(problems) != 1 || problems[0].Kind != "host" || problems[0].Host != "C3.example.org" || !problems[0].Blocking || !strings.Contains(problems[0].Fix, `"c3"`) {
		t.Errorf("problems: %+v", problems)
	}
	if _, err := s.Host(t.Context(), "c"); !errors.Is(err, vmrestart.ErrUnknownHost) {
		t.Errorf("Host of an unknown name: %v", err)
	}
	if _, err := s.Guests(t.Context(), "c"); !errors.Is(err, vmrestart.ErrUnknownHost) {
		t.Errorf("Guests of an unknown name: %v", err)
	}
	if _, err := s.Send(t.Context(), vmrestart.Call{Step: "explode", Host: "c1"}); !errors.Is(err, vmrestart.ErrRefused) {
		t.Errorf("an unknown step: %v", err)
	}
	if h := s.host(t, "c1"); h.Down || h.Marked || h.DownStep == "" || h.UpStep != "" {
		t.Errorf("a healthy host is %+v", h)
	}
}

// conformFaults tests that each failed call is classified correctly and was sent at most once.
func conformFaults(t *testing.T, s subject, g vmrestart.Guest) {
	var before vmrestart.Progress
	openstack.Until(t, "a step for "+g.Name, func() bool {
		before = s.progress(t, g, "c1", "")
		return before.Next != ""
	})
	send := func(f fault) error {
		sent := s.wire.count(s.recovery)
		s.wire.once(s.recovery, f)
		_, err := s.Send(t.Context(), vmrestart.Call{Step: before.Next, Host: "c1", Guest: g})
		if n := s.wire.count(s.recovery) - sent; n > 1 {
			t.Errorf("one Send made %d requests", n)
		}
		return err
	}
	s.wire.setCut(true)
	if err := send(loseReply); !errors.Is(err, vmrestart.ErrNotSent) || !errors.Is(err, vmrestart.ErrRefused) {
		t.Errorf("an unreachable manager: %v", err)
	}
	s.wire.setCut(false)
	s.wire.once(".", reply(http.StatusServiceUnavailable, "", ""))
	if _, err := s.Send(t.Context(), vmrestart.Call{Step: before.Next, Host: "c1", Guest: g}); !errors.Is(err, vmrestart.ErrNotSent) {
		t.Errorf("a failed read before the call: %v", err)
	}
	err := send(reply(http.StatusTooManyRequests, "Retry-After: 7\r\n", ""))
	if limit, _ := errors.AsType[vmrestart.RateLimited](err); limit.After != 7*time.Second || !errors.Is(err, vmrestart.ErrRefused) {
		t.Errorf("a rate limit: %v", err)
	}
	if err := send(reply(http.StatusConflict, "", "")); !errors.Is(err, vmrestart.ErrRefused) || errors.Is(err, vmrestart.ErrNotSent) {
		t.Errorf("a conflict: %v", err)
	}
	for _, status := range []int{http.StatusTemporaryRedirect, http.StatusInternalServerError, http.StatusServiceUnavailable, http.StatusGatewayTimeout} {
		if err := send(reply(status, "Location: /again\r\n", "<html>")); err == nil || errors.Is(err, vmrestart.ErrRefused) {
			t.Errorf("status %d must leave the outcome unknown: %v", status, err)
		}
	}
	if p := s.progress(t, g, "c1", ""); p != before {
		t.Errorf("calls that never arrived changed %+v to %+v", before, p)
	}
	if err := send(loseReply); err == nil || errors.Is(err, vmrestart.ErrRefused) {
		t.Errorf("a lost reply must leave the outcome unknown: %v", err)
	}
	if p := s.progress(t, g, "c1", ""); p.Attempt == before.Attempt || p.Next != "" {
		t.Errorf("a call whose reply was lost changed %+v to %+v", before, p)
	}
	if _, err := s.Send(t.Context(), vmrestart.Call{Step: before.Next, Host: "c1", Guest: g}); !errors.Is(err, vmrestart.ErrRefused) {
		t.Errorf("a repeated call: %v", err)
	}
}

func (s subject) host(t *testing.T, name string) vmrestart.PlatformHost {
	t.Helper()
	h, err := s.Host(t.Context(), name)
	must.NoError(t, err)
	return h
}

func (s subject) guests(t *testing.T, host string) map[string]vmrestart.Guest {
	t.Helper()
	all, err := s.Guests(t.Context(), host)
	must.NoError(t, err)
	byName := map[string]vmrestart.Guest{}
	for _, g := range all {
		byName[g.Name] = g
	}
	if len(byName) != len(all) {
		t.Errorf("a guest is listed twice: %+v", all)
	}
	return byName
}

func (s subject) progress(t *testing.T, g vmrestart.Guest, from, job string) vmrestart.Progress {
	t.Helper()
	p, err := s.Progress(t.Context(), g, from, job)
	must.NoError(t, err)
	return p
}

func (s subject) send(t *testing.T, step vmrestart.Step, host string, g vmrestart.Guest) string {
	t.Helper()
	job, err := s.Send(t.Context(), vmrestart.Call{Step: step, Host: host, Guest: g})
	must.NoError(t, err)
	return job
}

// markDown sends each step towards Down once.
func (s subject) markDown(t *testing.T, host string) {
	t.Helper()
	var last vmrestart.Step
	openstack.Until(t, host+" to be down", func() bool {
		h := s.host(t, host)
		if h.DownStep != "" && h.DownStep != last {
			last = h.DownStep
			s.send(t, last, host, vmrestart.Guest{})
		}
		return h.Down
	})
}

func (s subject) bringBack(t *testing.T, host string) {
	t.Helper()
	s.powerOn(host)
	openstack.Until(t, host+" to clean up", func() bool { return s.host(t, host).UpStep != "" })
	s.send(t, s.host(t, host).UpStep, host, vmrestart.Guest{})
	openstack.Until(t, host+" to be up", func() bool {
		h := s.host(t, host)
		return !h.Marked && !h.Down && !h.Joining
	})
}

// follow sends the steps of a guest until its recovery has ended.
func (s subject) follow(t *testing.T, g vmrestart.Guest, from string) (p vmrestart.Progress) {
	t.Helper()
	job := ""
	openstack.Until(t, "the recovery of "+g.Name, func() bool {
		if p = s.progress(t, g, from, job); p.Phase == vmrestart.PhaseStranded && !p.Automatic {
			job = s.send(t, p.Next, from, g)
		}
		return p.Phase != vmrestart.PhaseStranded && p.Phase != vmrestart.PhaseWorking
	})
	return p
}
