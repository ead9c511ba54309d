package detector

import (
	"testing"
	"time"

	"github.com/haven-ha/haven"
)

// offChains returns every full series of "off" readings after a sign of life.
func (d *reference) offChains(k int, h *Host, lastActive time.Duration, wasActive bool) [][]PowerReading {
	r := d.hist[k]
	var chains [][]PowerReading
	for _, p := range h.Power {
		good := p.State == haven.PowerOff && p.Trusted && p.GUID != haven.No && p.Started <= p.Finished &&
			p.Finished <= r.now && r.now-p.Started <= d.cfg.OffFresh && (!wasActive || p.Started > lastActive)
		for _, q := range h.Power {
			good = good && (q.State != haven.PowerOn || q.Finished > r.now || q.Finished < p.Started)
		}
		if good {
			chains = append(chains, []PowerReading{p})
		}
	}
	singles := chains
	for range d.cfg.OffReadings - 1 {
		var longer [][]PowerReading
		for _, c := range chains {
			tail := c[len(c)-1]
			for _, s := range singles {
				if p := s[0]; p.Device == tail.Device && p.Session != tail.Session && p.Started-tail.Finished >= d.cfg.OffGap {
					longer = append(longer, append(append([]PowerReading{}, c...), p))
				}
			}
		}
		chains = longer
	}
	return chains
}

func (d *reference) margin(h *Host) time.Duration {
	interval := d.cfg.HeartbeatInterval
	for _, b := range h.Heartbeats {
		if !b.Absent {
			interval = max(interval, b.Interval)
		}
	}
	return time.Duration(d.cfg.OffHeartbeatAge * float64(interval))
}

func lastReportOrHeartbeat(h *Host) time.Duration {
	last := h.Report.At
	for _, b := range h.Heartbeats {
		last = max(last, b.ChangedAt)
	}
	return last
}

// P2: a BMC reports off around a host's last heartbeat, and then nothing. The host may only have hung.
func TestOffAroundLastHeartbeatProvesNothing(t *testing.T) {
	for _, offBefore := range []bool{false, true} {
		w := testWorld(t, nil)
		c := w.host("c")
		c.hung, c.bmc = true, "dead"
		w.pass(2 * time.Second)
		w.editInput = func(in *Input) {
			h := &in.Hosts[2]
			lastActive := lastReportOrHeartbeat(h)
			h.Power = nil
			for n, ms := range []time.Duration{-600, -200, 200, 600} {
				if at := lastActive + ms*time.Millisecond; offBefore || ms > 0 {
					h.Power = append(h.Power, PowerReading{State: haven.PowerOff, Trusted: true, Session: uint64(n), Started: at, Finished: at})
				}
			}
		}
		w.pass(2 * time.Second)
		if j := w.result("c"); j.PowerOff == offBefore {
			t.Errorf("off before the heartbeat: %t; proved: %t (%s)", offBefore, j.PowerOff, j.Why)
		}
	}
}

// P2: the stores fail before a host's next heartbeat could contradict its BMC.
func TestOffBeforeTheNextHeartbeatProvesNothingWithoutStores(t *testing.T) {
	for firstReading, want := range map[time.Duration]bool{200 * time.Millisecond: false, 1300 * time.Millisecond: true} {
		w := testWorld(t, nil)
		c := w.host("c")
		c.hung, c.bmc = true, "dead"
		for _, store := range w.stores {
			store.hung = map[haven.HostID]bool{"": true}
		}
		w.editInput = func(in *Input) {
			h := &in.Hosts[2]
			lastActive := lastReportOrHeartbeat(h)
			h.Power = nil
			for n := range 2 {
				at := lastActive + firstReading + time.Duration(n)*400*time.Millisecond
				h.Power = append(h.Power, PowerReading{State: haven.PowerOff, Trusted: true, GUID: haven.Yes, Session: uint64(n), Started: at, Finished: at})
			}
		}
		w.pass(6 * time.Second)
		if j := w.result("c"); j.PowerOff != want {
			t.Errorf("first reading %s after the last sign of life: proved is %t, want %t (%s)", firstReading, j.PowerOff, want, j.Why)
		}
	}
}
