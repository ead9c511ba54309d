package ledger

import (
	"slices"
	"time"

	"github.com/haven-ha/haven"
)

// Limits on a host's watchdog declaration.
const (
	MaxWatchdogBound  = time.Hour
	MaxWatchdogStores = 64
)

// DeclareWatchdog records the watchdog settings that a host has reported for its current boot. The
// host disarms its watchdog, or relaxes what it declared before, only once it knows that the ledger
// has the change. An older report must therefore never overwrite a newer one.
type DeclareWatchdog struct {
	Host        haven.HostID      `json:"host"`
	Boot        haven.BootID      `json:"boot"`
	State       haven.StateID     `json:"state"`
	Incarnation haven.Incarnation `json:"incarnation"`
	// Number is the report's sequence number within this run of the agent.
	Number   uint64         `json:"number"`
	Watchdog haven.Watchdog `json:"watchdog,omitzero"`
}

func (DeclareWatchdog) kind() string { return "declare-watchdog" }

func (c DeclareWatchdog) apply(s *State, _ Position) error {
	if err := s.checkCurrentBoot(c.Host, c.Boot); err != nil {
		return err
	}
	h, w := s.Hosts[c.Host], c.Watchdog
	switch {
	case h.Role == haven.RoleWitness:
		return reject("host %s is a witness: it has no VMs to be reset for", c.Host)
	case h.State != c.State || h.Incarnation != c.Incarnation:
		return reject("host %s is registered as incarnation %d of agent state %s", c.Host, h.Incarnation, h.State)
	case c.Number < h.WatchdogReportNumber || (c.Number == h.WatchdogReportNumber && !w.Equal(h.Watchdog)):
		return reject("report %d of host %s asked already, this is %d", h.WatchdogReportNumber, c.Host, c.Number)
	case w.Bound < 0 || w.Bound > MaxWatchdogBound:
		return reject("a watchdog that resets after %s", w.Bound)
	case w.Armed() && len(w.Stores) == 0:
		return rejectReworded(oldWatchdogStore, "a watchdog needs a heartbeat store")
	case !w.Armed() && len(w.Stores) > 0:
		return reject("stores of a watchdog that is not armed")
	case len(w.Stores) > MaxWatchdogStores || slices.Contains(w.Stores, ""):
		return reject("%d stores of a watchdog, or one without a name", len(w.Stores))
	case !slices.IsSorted(w.Stores) || len(slices.Compact(slices.Clone(w.Stores))) != len(w.Stores):
		return reject("stores of a watchdog that are not sorted, or name one twice")
	}
	h.Watchdog, h.WatchdogReportNumber = w, c.Number
	return nil
}

// resetWatchdog updates the declaration when a host registers. A new boot has not armed its watchdog,
// and a restarted agent numbers its reports from the beginning.
func (h *Host) resetWatchdog(c RegisterHost) {
	if h.Boot != c.Boot || c.Role == haven.RoleWitness {
		h.Watchdog = haven.Watchdog{}
	}
	if h.Boot != c.Boot || h.State != c.State || h.Incarnation != c.Incarnation {
		h.WatchdogReportNumber = 0
	}
}
