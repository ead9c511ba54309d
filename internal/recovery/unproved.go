package recovery

import (
	"cmp"
	"fmt"
	"strings"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/ledger"
)

// awaitingProof is the hold of a host that cannot be fenced. It adds what its watchdog may
// still prove, and what an operator can do.
func awaitingProof(reason, why string, host haven.HostID, view HostView) haven.Hold {
	watchdog := cmp.Or(view.Watchdog, "its watchdog is not armed")
	return haven.Hold{
		Reason: reason, Watchdog: watchdog,
		Detail: fmt.Sprintf("%s; %s; if it is off, say so: haven fence confirm %s --reason \"how you know\" --by NAME", why, watchdog, host),
	}
}

// watchdogHoldEvery is the least time between two updates of a hold, because each is a log entry.
const watchdogHoldEvery = 5 * time.Second

// refreshWatchdogHold updates the watchdog status in a hold when it has changed, so that nobody
// waits for a proof that cannot come, or confirms by hand what will soon be proved (P9).
func (ih *incidentHandler) refreshWatchdogHold(in *ledger.Incident, view HostView) {
	hold := in.Hold
	was := cmp.Or(hold.Watchdog, legacyWatchdog(hold))
	at := strings.LastIndex(hold.Detail, was)
	if was == "" || at < 0 || view.Watchdog == "" || view.Watchdog == was || view.Fired != nil {
		return
	}
	if last, ok := ih.watchdogRefreshed[in.ID]; ok && ih.now.Sub(last) < watchdogHoldEvery {
		ih.wake(watchdogHoldEvery - ih.now.Sub(last))
		return
	}
	ih.watchdogRefreshed[in.ID] = ih.now
	hold.Detail, hold.Watchdog = hold.Detail[:at]+view.Watchdog+hold.Detail[at+len(was):], view.Watchdog
	ih.propose(ledger.NoteIncident{ID: in.ID, Hold: &hold, Entry: ih.entry(nil, "")})
}
