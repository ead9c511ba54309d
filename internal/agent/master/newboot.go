package master

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/fencing"
	"github.com/haven-ha/haven/internal/agent/host/report"
	"github.com/haven-ha/haven/internal/api/peer"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/notify"
	"github.com/haven-ha/haven/internal/sys/sleep"
	"github.com/haven-ha/haven/storagebeat"
)

const (
	// scanEvery is how often the heartbeats are searched for boots that have not registered.
	scanEvery = 2 * time.Second
	// claimTTL is how long a claim (see BootCheck) is remembered after its last report or heartbeat.
	claimTTL = 15 * time.Second
	// maxClaims bounds the claims that are remembered for one host.
	maxClaims = 4
	// extraReadInterval is the least time between extra reads of the stores while a claim waits.
	extraReadInterval = 100 * time.Millisecond
)

// BootCheck examines each new boot ID that appears under the name of a registered host. In this file, such a boot is
// called a claim (see bootClaim). BootCheck decides whether the host has rebooted or another machine is using its
// name, and notifies operators of the latter.
type BootCheck struct {
	d *Deps

	mu     sync.Mutex
	claims map[haven.HostID][]openClaim // ordered by when they were last seen
}

// openClaim is a claim and the latest decision about it.
type openClaim struct {
	bootClaim
	bootResult
	registeredBoot haven.BootID
	// first and last are when the claim was first and last seen. overlap is the time since which the registered boot
	// has been active as well.
	first, last, overlap time.Time
	notified             bool
}

func (c openClaim) why() string {
	return c.refused + " (" + cmp.Or(c.origin, "seen in its heartbeats") + ")"
}

// quietPeriod is how long the registered boot must be silent before a new one counts. A server takes
// longer than that to reboot.
func (bc *BootCheck) quietPeriod() time.Duration { return 3 * bc.d.Config.Current().Heartbeat.Interval }

// mayRegister reports whether an agent may register. If not, refusal says why, or is empty while the
// agent only has to wait.
func (bc *BootCheck) mayRegister(ctx context.Context, id peer.Identity) (ok bool, refusal string) {
	contests := false
	bc.d.Ledger.View(func(s *ledger.State, _ ledger.Position) { contests = s.WouldEndLiveBoot(s.Hosts[id.Host], id.Boot) })
	if !contests {
		return true, ""
	}
	uuid, origin := fencing.CleanUUID(id.UUID), "address "+report.CleanVersion(id.Address)
	if uuid != "" {
		origin += ", system UUID " + uuid
	}
	c := bc.check(ctx, bootClaim{id.Host, id.Boot, storagebeat.MachineOf(uuid, id.State), origin})
	if c.refused == "" {
		return c.accepted(), ""
	}
	return false, fmt.Sprintf("this is not the machine that is registered as %s: %s. %s",
		id.Host, c.refused, strings.ReplaceAll(notify.ImpostorAdvice, "{host}", string(id.Host)))
}

// Run is the task that checks the boots that show only in heartbeats.
func (bc *BootCheck) Run(ctx context.Context, _ *Term) {
	for sleep.For(ctx, scanEvery) {
		for _, c := range bc.heartbeatClaims() {
			bc.check(ctx, c)
		}
		bc.mu.Lock()
		maps.DeleteFunc(bc.claims, func(_ haven.HostID, all []openClaim) bool {
			return len(all) == 0 || time.Since(all[len(all)-1].last) > claimTTL
		})
		bc.mu.Unlock()
	}
}

func (bc *BootCheck) forgetClaims() {
	bc.mu.Lock()
	defer bc.mu.Unlock()
	clear(bc.claims)
}

// check decides on a claim, and reports it if it is refused.
func (bc *BootCheck) check(ctx context.Context, claim bootClaim) (c openClaim) {
	news, record := false, false
	snaps, done := bc.d.Heartbeats.BorrowSnapshots()
	bc.d.Ledger.View(func(s *ledger.State, _ ledger.Position) {
		if h := s.Hosts[claim.host]; s.WouldEndLiveBoot(h, claim.boot) {
			c, news = bc.update(h, claim, oldBoot{active: bc.registeredBootActive(h, snaps), departures: unrecordedDepartures(s, h, snaps)})
			record = c.refused != "" && !h.HasImpostor(ledger.Impostor{Boot: c.boot, Concurrent: c.concurrent})
		}
	})
	done()
	if c.wait {
		bc.d.Heartbeats.ReadNow(extraReadInterval)
		bc.d.Detector.Wake()
	}
	if news {
		bc.d.Log.Error("refused another machine that uses a host's name", "host", c.host, "boot", c.boot, "why", c.why())
		bc.d.Notices.Notify(notify.Event{
			Kind: notify.KindImpostor, Audience: notify.OnlyDetailed, Host: c.host, ID: notify.NewID(notify.KindImpostor, string(c.host), string(c.boot)),
			Text: fmt.Sprintf("Haven refused a machine that uses the name %s: %s.", c.host, c.why()),
		})
	}
	if record {
		ctx, cancel := context.WithTimeout(ctx, report.Timeout)
		defer cancel()
		cmd := ledger.RefuseBoot{Host: c.host, Impostor: ledger.Impostor{Boot: c.boot, Concurrent: c.concurrent}, Why: c.why(), At: time.Now()}
		if err := bc.d.Consensus.Propose(ctx, cmd); err != nil { // The next check tries again.
			bc.d.Log.Debug("could not record a refused machine", "host", c.host, "error", err)
		}
	}
	return c
}

// update evaluates a claim and remembers the result. news is set for its first refusal.
func (bc *BootCheck) update(h *ledger.Host, claim bootClaim, old oldBoot) (c openClaim, news bool) {
	bc.mu.Lock()
	defer bc.mu.Unlock()
	now, all := time.Now(), bc.claims[h.ID]
	if i := slices.IndexFunc(all, func(o openClaim) bool { return o.boot == claim.boot && o.registeredBoot == h.Boot }); i >= 0 {
		c = all[i]
		all = slices.Delete(all, i, i+1)
	}
	if now.Sub(c.last) > 2*scanEvery {
		c.first, c.overlap = now, now
	}
	if !old.active {
		c.overlap = now
	}
	old.overlap = now.Sub(c.overlap)
	if claim.origin != "" || c.origin == "" { // Prefer the identity in an agent's report to that in a heartbeat.
		c.bootClaim = claim
	}
	c.bootResult, c.registeredBoot, c.last = evaluateBoot(h, c.bootClaim, old, now.Sub(c.first), bc.quietPeriod()), h.Boot, now
	news = c.refused != "" && !c.notified
	c.notified = c.notified || news
	bc.claims[h.ID] = append(all[max(0, len(all)-maxClaims+1):], c)
	return c, news
}

// find returns the latest current claim on a host that matches.
func (bc *BootCheck) find(h *ledger.Host, match func(openClaim) bool) (openClaim, bool) {
	bc.mu.Lock()
	defer bc.mu.Unlock()
	for _, c := range slices.Backward(bc.claims[h.ID]) {
		if c.registeredBoot == h.Boot && !h.ConfirmedOff() && time.Since(c.last) <= claimTTL && match(c) {
			return c, true
		}
	}
	return openClaim{}, false
}

// isUnaccepted reports whether a boot was checked, and was either refused or is still waiting for a decision.
func (bc *BootCheck) isUnaccepted(h *ledger.Host, boot haven.BootID) bool {
	_, found := bc.find(h, func(c openClaim) bool { return c.boot == boot && !c.accepted() })
	return found
}

// accepts reports whether a boot was checked, and accepted as a reboot of the host.
func (bc *BootCheck) accepts(h *ledger.Host, boot haven.BootID) bool {
	_, found := bc.find(h, func(c openClaim) bool { return c.boot == boot && c.accepted() })
	return found
}

// Impostor returns why a running machine with the host's name is refused, or "" if there is none.
func (bc *BootCheck) Impostor(h *ledger.Host) string {
	if c, found := bc.find(h, func(c openClaim) bool { return c.refused != "" }); found {
		return c.why()
	}
	return ""
}

// Contested reports whether a refused machine is running under a host's name and, if so, whether the
// registered machine still reports or writes heartbeats.
func (bc *BootCheck) Contested(host haven.HostID) (contested, active bool) {
	snaps := bc.d.Heartbeats.Snapshots()
	bc.d.Ledger.View(func(s *ledger.State, _ ledger.Position) {
		if h := s.Hosts[host]; h != nil && bc.Impostor(h) != "" {
			contested, active = true, bc.registeredBootActive(h, snaps)
		}
	})
	return contested, active
}
