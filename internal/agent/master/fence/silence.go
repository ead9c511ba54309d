package fence

import (
	"errors"
	"fmt"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/agent/detect"
	"github.com/haven-ha/haven/internal/recovery"
)

// Why the off that the devices of a host said is no proof. The first two may pass.
var (
	ErrLivesOn    = errors.New("the host shows life")
	errUnwatched  = errors.New("the host was not watched")
	ErrDistrusted = errors.New("its device is distrusted")
)

// Silence decides when the off that the devices of a host said is a proof; it is pure. A failed host
// has been silent. But one may come back while its ladder is climbed, and then only time tells whether
// the command hit it or the device lies (P1, P2): time in which somebody looked (P5).
type Silence struct {
	act   recovery.Fence
	lasts time.Duration // see lifeLasts

	looked time.Time // last
	blind  time.Time // until when life may have gone unseen
	life   time.Time // its last sign; a judgement has only the last probe of each observer
	sign   string    // what that was
}

// NewSilence begins to watch a host that was just read off.
func NewSilence(now time.Time, act recovery.Fence, lasts time.Duration) *Silence {
	return &Silence{act: act, lasts: lasts, looked: now, blind: now}
}

// Look takes the latest judgement, when the host's own word was heard last, and what the ledger
// holds against its devices. It returns nil when the off is a proof.
func (s *Silence) Look(now time.Time, j *detect.Result, lived time.Time, doubted string) error {
	h, ok := j.Host(s.act.Host)
	switch {
	case doubted != "":
		return fmt.Errorf("%w: %s", ErrDistrusted, doubted)
	case h.Distrust: // That the host hangs again afterwards does not make the lie true.
		return fmt.Errorf("%w: it said off while the host lived on", ErrDistrusted)
	}
	s.note(lived, "a report or beat")
	for _, e := range h.Evidence {
		if detect.ShowsLife(e) {
			s.note(j.At.Add(-e.Age), e.String())
		}
	}
	if h.Verdict == haven.VerdictHealthy || h.Verdict == haven.VerdictStorageLost { // A judgement may keep no evidence of that.
		s.note(j.At, "its agent lives on the network")
	}
	slept := now.Sub(s.looked) > detect.MaxResultAge
	s.looked = now
	if !ok || slept || now.Sub(j.At) > detect.MaxResultAge || !j.Output.Trusted || j.Boots[s.act.Host] != s.act.Boot {
		s.blind = now
		return fmt.Errorf("%w: this master has no fresh judgement of that boot that it can trust", errUnwatched)
	}
	switch { // What came after the judgement is not known yet.
	case j.At.Sub(s.life) <= s.lasts:
		return fmt.Errorf("%w: %s", ErrLivesOn, s.sign)
	case j.At.Sub(s.blind) <= s.lasts && !h.Verdict.Actionable(): // Else the detector has watched it.
		return fmt.Errorf("%w for %s without a break", errUnwatched, s.lasts)
	}
	return nil
}

func (s *Silence) note(life time.Time, sign string) {
	if life.After(s.life) {
		s.life, s.sign = life, sign
	}
}
