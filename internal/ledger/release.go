package ledger

import (
	"time"

	"github.com/haven-ha/haven"
)

// Fenced marks a fenced host that gets no VMs, even after it is back, until an operator releases it.
type Fenced struct {
	Incident haven.IncidentID `json:"incident"`
	Proof    haven.ProofKind  `json:"proof"`
	At       time.Time        `json:"at"`
}

// ReleaseFenced records an operator's decision that a fenced host may get VMs again. It names the
// incident, so that a delayed duplicate cannot release the host after a later one.
type ReleaseFenced struct {
	Host     haven.HostID     `json:"host"`
	Incident haven.IncidentID `json:"incident"`
	By       string           `json:"by"`
	Reason   string           `json:"reason,omitempty"`
	At       time.Time        `json:"at"`
}

func (ReleaseFenced) kind() string { return "release-fenced" }

func (c ReleaseFenced) apply(s *State, _ Position) error {
	h := s.Hosts[c.Host]
	if h == nil {
		return notRegistered(c.Host)
	}
	if c.By == "" || c.At.IsZero() {
		return reject("a release without a name or a time")
	}
	act := Act{Action: ActRelease, Host: c.Host, By: c.By, Reason: c.Reason, At: c.At}
	if h.Fenced == nil || h.Fenced.Incident != c.Incident {
		if known := s.findAudit(act); known != nil && known.Action == ActRelease {
			return nil
		}
		return rejectReworded(oldNoRelease, "%[1]s is not waiting for a release", c.Host, c.Incident)
	}
	h.Fenced = nil
	s.retryWaitingVMs(c.Host)
	s.addAudit(act)
	return nil
}

// markFenced sets Host.Fenced if the master that fenced the host was configured to require a manual release.
func (h *Host) markFenced(in *Incident, p haven.Proof) {
	if in.ManualRelease {
		h.Fenced = &Fenced{Incident: in.ID, Proof: p.Kind, At: p.At}
	}
}
