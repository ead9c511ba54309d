package lockrelease

import (
	"maps"
	"slices"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/ledger"
)

const (
	// BootWindow is how long after a host's reset its locks may still be released. Later, the host may have booted far
	// enough to hold new locks.
	BootWindow = 30 * time.Second
	// afterClose is how long after the end of an incident a release may still start. An incident without protected VMs
	// closes at once, but the host's other VMs held locks too.
	afterClose = time.Minute
)

// Observation is what the master currently sees of a host that is proved dead.
type Observation struct {
	// Dead is true if a fresh detector result for the proved boot is "dead" and
	// nothing contradicts the proof.
	Dead bool
	// Failed is true if that result is "failed". It counts only between the revocation of a storage lease and its proof.
	Failed bool
	// Heartbeat is true if a heartbeat of the host is still fresh on some store.
	Heartbeat bool
	// Boots are the boots that the host's last heartbeats and reports came from.
	Boots []haven.BootID
}

// Objection says why a host's locks must not be released now. The zero value
// allows the release.
type Objection struct {
	Why   string
	Final bool // waiting does not help
	alarm string
}

// DueIncidents returns the incidents whose host's locks may need releasing: those with a
// committed proof, or a revoked storage lease, for the boot that the host is still registered with.
func DueIncidents(now time.Time, s *ledger.State) []*ledger.Incident {
	var due []*ledger.Incident
	for _, id := range slices.Sorted(maps.Keys(s.Incidents)) {
		in := s.Incidents[id]
		h := s.Hosts[in.Host]
		switch {
		case awaitsEndOfSessions(h, in):
			due = append(due, in)
		case in.Proof == nil:
		case h == nil || h.Role == haven.RoleWitness: // The host was removed, or runs no VMs.
		case h.Boot != in.Boot || !h.HasProof(): // The host may be running, and hold new locks (P11).
		case in.Open() || now.Sub(in.ClosedAt) < afterClose:
			due = append(due, in)
		}
	}
	return due
}

// awaitsEndOfSessions reports whether an incident's proof will come from a revoked storage lease, once the host's NFS
// sessions have ended. h may be nil.
func awaitsEndOfSessions(h *ledger.Host, in *ledger.Incident) bool {
	current := h != nil && h.Incident == in.ID && h.Boot == in.Boot
	return current && in.Proof == nil && h.Lease.Revoked()
}

// basisOf returns what permits the releases of an incident that DueIncidents returned: its proof, or else the
// revocation of the host's storage lease.
func basisOf(h *ledger.Host, in *ledger.Incident) haven.Proof {
	if in.Proof != nil {
		return *in.Proof
	}
	return haven.Proof{Kind: haven.ProofLease, At: h.Lease.RevokedAt}
}

// Check returns the objection, if any, to releasing locks for an incident that
// DueIncidents returned.
func Check(now time.Time, s *ledger.State, in *ledger.Incident, seen Observation) Objection {
	if in.PowerOn != nil { // No alarm: the master that powered the host on waited for the release first.
		return Objection{Why: "the host was switched on again and may have booted since", Final: true}
	}
	kind := basisOf(s.Hosts[in.Host], in).Kind
	if why := whyMayRun(now, s.Hosts[in.Host], in, seen); why != "" {
		o := Objection{Why: why, Final: true}
		if in.Open() && len(in.VMs) > 0 && kind != haven.ProofReboot {
			o.alarm = "not-run" // VMs may be waiting for these locks
		}
		return o
	}
	stillDown := seen.Dead || (in.Proof == nil && seen.Failed)
	switch {
	case s.BlockedByDisarm(in.ID):
		return Objection{Why: "recovery is disarmed"}
	case !stillDown:
		return Objection{Why: "the master cannot confirm that the host is still down"}
	case seen.Heartbeat && kind != haven.ProofPowerOff:
		// A power-off is exempt. It is confirmed while the last heartbeat is still fresh, and only if no further heartbeat
		// was written.
		return Objection{Why: "the host's heartbeat is still fresh"}
	}
	return Objection{}
}

// whyMayRun returns why the host may be running in spite of the proof, or "".
func whyMayRun(now time.Time, h *ledger.Host, in *ledger.Incident, seen Observation) string {
	const booted = "the host has booted again; an NFS server drops its old locks when it reconnects"
	switch basis := basisOf(h, in); basis.Kind {
	case haven.ProofPowerOff, haven.ProofOperator:
	case haven.ProofWatchdog:
		if now.Sub(basis.At) > BootWindow {
			return "the host was reset by its watchdog and may have booted since"
		}
	case haven.ProofKdump:
		if now.Sub(basis.At) > BootWindow {
			return "the host was writing a crash dump and may have booted since"
		}
	case haven.ProofLease:
		if now.Sub(basis.At) > BootWindow {
			return "the host's storage lease has expired, and it may have booted since"
		}
	case haven.ProofReboot:
		return booted
	default:
		return "the host is only cut off from its storage and may still be running"
	}
	for _, boot := range seen.Boots {
		if h.Unregistered(boot) && !slices.Contains(h.OffBoots, boot) {
			return booted
		}
	}
	return ""
}
