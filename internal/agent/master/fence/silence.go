package fence

import (
	"errors"
	"fmt"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/agent/watch/detect"
	"github.com/haven-ha/haven/internal/plain"
	"github.com/haven-ha/haven/internal/recovery"
)

// Reasons why a reported off is not a proof. The first two may be temporary.
var (
	errShowsLife  = errors.New("the host is still active")
	errUnwatched  = errors.New("the host was not observed")
	errDistrusted = errors.New("its fence device is not trusted")
)

// silence decides when a fence device's "off" becomes a proof, by checking that the host stays silent. It does no
// I/O.
//
// A failed host has been silent already. But a host may come back while it is being fenced, and then only waiting
// shows whether it was powered off or the device is wrong (P1, P2). Only time in which the host was observed
// counts (P5).
type silence struct {
	act      recovery.Fence
	required time.Duration // how long the host must be silent; see detect.Loop.LivenessInterval

	lastObserved    time.Time // of the last call to observe
	unobservedUntil time.Time // until when a sign of life may have been missed
	lastAlive       time.Time // when the host last showed life; kept here because detector results drop older probes
	lastSignOfLife  string    // describes that sign of life
}

// newSilence starts to observe a host whose devices have just reported off.
func newSilence(now time.Time, act recovery.Fence, lasts time.Duration) *silence {
	return &silence{act: act, required: lasts, lastObserved: now, unobservedUntil: now}
}

// observe takes the latest detector result, the time of the host's last report or heartbeat, and the
// ledger's reason to distrust its devices. It returns nil when the off is a proof.
func (s *silence) observe(now time.Time, j *detect.Result, lived time.Time, doubted string) error {
	h, ok := j.Host(s.act.Host)
	switch {
	case doubted != "":
		return fmt.Errorf("%w: %s", errDistrusted, doubted)
	case h.Distrust: // The device was wrong even if the host hangs again afterwards.
		return fmt.Errorf("%w: it reported off while the host was running", errDistrusted)
	}
	s.note(lived, "a report or heartbeat")
	if e, found := j.Known(s.act.Host, nil, s.required).SignOfLife(s.lastAlive); found {
		s.note(j.At.Add(-e.Age), plain.Evidence(e))
	}
	if h.Verdict == haven.VerdictHealthy || h.Verdict == haven.VerdictStorageLost { // The result may keep no evidence for these.
		s.note(j.At, "its agent is reachable on the network")
	}
	slept := now.Sub(s.lastObserved) > detect.MaxResultAge
	s.lastObserved = now
	if !ok || slept || now.Sub(j.At) > detect.MaxResultAge || !j.Output.Trusted || j.Boots[s.act.Host] != s.act.Boot {
		s.unobservedUntil = now
		return fmt.Errorf("%w: this master has no recent, reliable detector result for that boot", errUnwatched)
	}
	switch { // Measure up to j.At, not now: nothing is known about the time after the detector's result.
	case j.At.Sub(s.lastAlive) <= s.required:
		return fmt.Errorf("%w: %s", errShowsLife, s.lastSignOfLife)
	case j.At.Sub(s.unobservedUntil) <= s.required && !h.Verdict.Actionable(): // An actionable verdict shows that the detector has watched long enough.
		return fmt.Errorf("%w for %s without a break", errUnwatched, s.required)
	}
	return nil
}

func (s *silence) note(life time.Time, sign string) {
	if life.After(s.lastAlive) {
		s.lastAlive, s.lastSignOfLife = life, sign
	}
}
