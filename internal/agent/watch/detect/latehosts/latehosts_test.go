package latehosts

import (
	"slices"
	"testing"
	"time"

	"github.com/haven-ha/haven"
)

// phase is a time in which nothing changes.
type phase struct {
	seconds int
	in      Input
	active  bool
}

func TestHostIsAwaitedOnlyAfterACommonOutage(t *testing.T) {
	const wait = 2 * time.Minute
	down, ownStore := Input{NoMajority: true, NoStore: true, Blind: true}, Input{NoStore: true}
	reboot := phase{seconds: 300, in: down}
	for name, c := range map[string]struct {
		phases []phase
		left   time.Duration
	}{
		"it fails alone":                  {[]phase{{seconds: 10}}, 0},
		"an election":                     {[]phase{{seconds: 1, in: down}, {seconds: 5}}, 0},
		"the outage does not count":       {[]phase{reboot, {seconds: 20}}, 100 * time.Second},
		"its hang stalls the store":       {[]phase{{seconds: 30, in: ownStore}}, 0},
		"the NAS is away for 50 s":        {[]phase{{seconds: 50, in: Input{NoStore: true, Blind: true}}}, wait},
		"Ceph needs 50 s to drop it":      {[]phase{{seconds: 50, in: Input{NoStore: true, Blind: true, RunsCeph: true}}}, 0},
		"it shares Ceph's switch":         {[]phase{{seconds: 90, in: Input{NoStore: true, Blind: true, RunsCeph: true}}}, wait},
		"a short outage that Ceph shares": {[]phase{{seconds: 5, in: Input{NoMajority: true, NoStore: true, Blind: true, RunsCeph: true}}}, wait},
		"it shares the NAS's switch":      {[]phase{{seconds: 90, in: Input{NoStore: true, Blind: true}}}, wait},
		"the wait ends":                   {[]phase{reboot, {seconds: 120}}, 0},
		"it returns and fails":            {[]phase{reboot, {seconds: 11, active: true}, {seconds: 10}}, 0},
		"its port forwards for a moment":  {[]phase{reboot, {seconds: 3, active: true}, {seconds: 15}, {seconds: 2, active: true}}, 100 * time.Second},
		"it failed long before":           {[]phase{{seconds: 60}, reboot}, 0},
		"a second reboot":                 {[]phase{reboot, {seconds: 110}, reboot}, wait},
		"outages without end":             {slices.Repeat([]phase{reboot, {seconds: 60}}, 6), 0},
		"it outlived the loss of a store": {[]phase{{60, ownStore, true}, {10, ownStore, false}}, 0},
		"the switch follows the store":    {[]phase{{60, ownStore, true}, reboot}, wait},
	} {
		t.Run(name, func(t *testing.T) {
			var tracker Tracker
			now := time.Hour
			active := map[haven.HostID]time.Duration{"kvm-2": now}
			for _, p := range c.phases {
				for range p.seconds {
					now += time.Second
					if p.active {
						active["kvm-2"] = now
					}
					p.in.Wait, p.in.LastActive = wait, active
					tracker.Step(now, p.in)
				}
			}
			if left := tracker.RemainingWait("kvm-2", wait); left != c.left {
				t.Errorf("%s are left, want %s", left, c.left)
			}
		})
	}
}
