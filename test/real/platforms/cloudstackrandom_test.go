package platforms

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/haven-ha/haven/internal/ledger"
	fake "github.com/haven-ha/haven/test/real/fakecloudstack"
	"github.com/haven-ha/haven/vmrestart"
)

// eachSeed runs a test with a few fixed seeds if it is short, and otherwise with many from RAPID_SEED on.
func eachSeed(t *testing.T, test func(*testing.T, uint64)) {
	t.Parallel()
	first, count := uint64(1), uint64(3)
	if !testing.Short() {
		first, _ = strconv.ParseUint(os.Getenv("RAPID_SEED"), 10, 63)
		count = 200
	}
	for seed := first; seed < first+count; seed++ {
		virtual(t, fmt.Sprint(seed), func(t *testing.T) { test(t, seed) })
	}
}

// TestFakeCloudStack is the conformance test, with random delays, failing reads and a failing agent.
func TestFakeCloudStack(t *testing.T) {
	eachSeed(t, func(t *testing.T, seed uint64) {
		site, s := newCloudStack(t, seed)
		site.PageSize, site.StartFailures, site.badReads = fakePage, 1, 4
		s.Platform = rereading{s.Platform}
		conform(t, s)
	})
}

// TestCloudStackRandomFailover adds what only the master can handle: failing jobs, lost requests
// and replies, migrations, and changes of master.
func TestCloudStackRandomFailover(t *testing.T) {
	eachSeed(t, func(t *testing.T, seed uint64) {
		random, vms := rand.New(rand.NewPCG(seed, 1)), everyKind()
		seconds := func(n int) time.Duration { return time.Duration(random.IntN(n*1000)) * time.Millisecond }
		m := newMaster(t, seed, vms...)
		m.Pace, m.JobFailures, m.StartFailures, m.badReads, m.badChanges = 100*time.Millisecond+seconds(2), 2, 2, 4, 50
		m.Settings["vm.ha.enabled"], m.Settings["force.ha"] = fmt.Sprint(random.IntN(4) > 0), fmt.Sprint(random.IntN(4) == 0)
		elections := 3
		m.deposed = func() bool {
			if elections == 0 || random.IntN(20) > 0 {
				return false
			}
			elections--
			return true
		}
		bystander := m.deploy("c2", fake.VM{Name: "bystander", HA: true})
		m.Do(func() {
			if random.IntN(2) == 0 {
				m.Migrate(m.VM(vms[random.IntN(len(vms))].Name), "c2", time.Second, seconds(20))
			}
			if random.IntN(2) == 0 {
				m.Migrate(m.VM(bystander), "c1", time.Second+seconds(30), 0)
			}
		})
		proof := seconds(170)
		m.fail(proof)
		back := time.Now().Add(seconds(200)) // It may return in the middle of the takeover.
		m.until("the host's return", func() bool { return time.Now().After(back) && m.state.Hosts["c1"].Takeover() != nil })
		m.reboot()
		m.until("every result", func() bool {
			return m.state.Incidents[m.incident].TakeoverOutcome != "" &&
				!slices.ContainsFunc(m.state.Hosts["c1"].Takeover().Guests, func(g ledger.ManagedGuest) bool { return g.Result.AwaitsHost() })
		})
		m.inService()
		if proof > 2*time.Minute { // A VM that CloudStack has stopped before the first listing is only reported.
			vms = slices.DeleteFunc(vms, func(v fake.VM) bool { return m.alarmed(v.Name + ": abandoned: CloudStack or its owner") })
		}
		if m.restartedOnce(vms...); m.runsOn(bystander) != "c2" || m.recoveries(bystander) != 0 {
			t.Error("a VM of another host was touched")
		}
	})
}

// rereading repeats what failed at an injected read error, as the master does. A call is repeated
// only if the client says that it was not sent.
type rereading struct{ vmrestart.Platform }

func isInjected(err error) bool { return err != nil && strings.Contains(err.Error(), injected) }

func reread[T any](read func() (T, error)) (T, error) {
	for {
		if v, err := read(); !isInjected(err) {
			return v, err
		}
	}
}

func (r rereading) Check(ctx context.Context, hosts []string) ([]vmrestart.PlatformProblem, error) {
	return reread(func() ([]vmrestart.PlatformProblem, error) { return r.Platform.Check(ctx, hosts) })
}

func (r rereading) Host(ctx context.Context, host string) (vmrestart.PlatformHost, error) {
	return reread(func() (vmrestart.PlatformHost, error) { return r.Platform.Host(ctx, host) })
}

func (r rereading) Guests(ctx context.Context, host string) ([]vmrestart.Guest, error) {
	return reread(func() ([]vmrestart.Guest, error) { return r.Platform.Guests(ctx, host) })
}

func (r rereading) Progress(ctx context.Context, g vmrestart.Guest, from, job string) (vmrestart.Progress, error) {
	return reread(func() (vmrestart.Progress, error) { return r.Platform.Progress(ctx, g, from, job) })
}

func (r rereading) Send(ctx context.Context, c vmrestart.Call) (string, error) {
	for {
		if job, err := r.Platform.Send(ctx, c); !isInjected(err) || !errors.Is(err, vmrestart.ErrNotSent) {
			return job, err
		}
	}
}
