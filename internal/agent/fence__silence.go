package agent

import (
	"errors"
	"fmt"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/recovery"
)

// Why the off that the devices of a host said is no proof. The first two may pass.
var (
	errLivesOn    = errors.New("the host shows life")
	errUnwatched  = errors.New("the host was not watched")
	errDistrusted = errors.New("its device is distrusted")
)

// silence decides when the off that the devices of a host said is a proof; it is pure. A failed host
// has been silent. But one may come back while its ladder is climbed, and then only time tells whether
// the command hit it or the device lies (P1, P2): time in which somebody looked (P5).
type silence struct {
	act   recovery.Fence
	lasts time.Duration // see lifeLasts

	looked time.Time // last
	blind  time.Time // until when life may have gone unseen
	life   time.Time // its last sign; a judgement has only the last probe of each observer
	sign   string    // what that was
}

// newSilence begins to watch a host that was just read off.
func newSilence(now time.Time, act recovery.Fence, lasts time.Duration) *silence {
	return &silence{act: act, lasts: lasts, looked: now, blind: now}
}

// look takes the latest judgement, when the host's own word was heard last, and what the ledger
// holds against its devices. It returns nil when the off is a proof.
func (s *silence) look(now time.Time, j *judged, lived time.Time, doubted string) error {
	h, ok := j.host(s.act.Host)
	switch {
	case doubted != "":
		return fmt.Errorf("%w: %s", errDistrusted, doubted)
	case h.Distrust: // That the host hangs again afterwards does not make the lie true.
		return fmt.Errorf("%w: it said off while the host lived on", errDistrusted)
	}
	s.note(lived, "a report or beat")
	for _, e := range h.Evidence {
		if showsLife(e) {
			s.note(j.at.Add(-e.Age), e.String())
		}
	}
	if h.Verdict == haven.VerdictHealthy || h.Verdict == haven.VerdictStorageLost { // A judgement may keep no evidence of that.
		s.note(j.at, "its agent lives on the network")
	}
	slept := now.Sub(s.looked) > judgementFresh
	s.looked = now
	if !ok || slept || now.Sub(j.at) > judgementFresh || !j.out.Trusted || j.boots[s.act.Host] != s.act.Boot {
		s.blind = now
		return fmt.Errorf("%w: this master has no fresh judgement of that boot that it can trust", errUnwatched)
	}
	switch { // What came after the judgement is not known yet.
	case j.at.Sub(s.life) <= s.lasts:
		return fmt.Errorf("%w: %s", errLivesOn, s.sign)
	case j.at.Sub(s.blind) <= s.lasts && !h.Verdict.Actionable(): // Else the detector has watched it.
		return fmt.Errorf("%w for %s without a break", errUnwatched, s.lasts)
	}
	return nil
}

func (s *silence) note(life time.Time, sign string) {
	if life.After(s.life) {
		s.life, s.sign = life, sign
	}
}
