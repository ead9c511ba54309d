package ledger

import (
	"slices"
	"time"

	"github.com/haven-ha/haven"
)

// TrustRequest is an operator's trust in a host's fence devices that has not taken effect. The master
// commits it with [LearnPower] once the host reports and the devices read "on" (P2). A new reason to
// distrust them cancels it, because the operator did not know of that.
type TrustRequest struct {
	By string `json:"by"`
	// GUID is what the host's first device showed at the time, if anything.
	GUID string `json:"guid,omitempty"`
}

// RequestTrust records a TrustRequest.
type RequestTrust struct {
	Host    haven.HostID `json:"host"`
	Request TrustRequest `json:"request"`
	Reason  string       `json:"reason,omitempty"`
	At      time.Time    `json:"at"`
}

func (RequestTrust) kind() string { return "request-trust" }
func (RequestTrust) since() int   { return trustRequestLevel }

func (c RequestTrust) apply(s *State, _ Position) error {
	switch h := s.Hosts[c.Host]; {
	case h == nil:
		return notRegistered(c.Host)
	case c.Request.By == "":
		return reject("no operator is named")
	case h.Power.Requested != c.Request:
		h.Power.Requested = c.Request
		s.addAudit(Act{Action: ActTrust, Host: c.Host, By: c.Request.By, Reason: c.Reason, At: c.At})
	}
	return nil
}

func (c RequestTrust) events(s *State) []Event {
	if h := s.Hosts[c.Host]; h == nil || h.Power.Requested == c.Request {
		return nil
	}
	return operatorEvent(c.At, c.Host, "", c.Reason, "%s trusts the fence devices of %s once the host reports and they read on", c.Request.By, c.Host)
}

// HasDoubts reports whether each of these doubts is about a device and GUID that are doubted already.
func (p PowerTrust) HasDoubts(doubts []DeviceDoubt) bool {
	for _, d := range doubts {
		if !slices.ContainsFunc(p.Doubts, func(known DeviceDoubt) bool { return known.Device == d.Device && known.GUID == d.GUID }) {
			return false
		}
	}
	return true
}
