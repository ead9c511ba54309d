package ledger

import (
	"maps"

	"github.com/haven-ha/haven"
)

// TrustStorage records that a device of fencing.storage has reported "on" for a host, so that its
// "off" is a proof for later masters too (P2).
type TrustStorage struct {
	Host   haven.HostID `json:"host"`
	Device string       `json:"device"`
	// Fingerprint covers the device's settings and the host's addresses. Empty withdraws the trust.
	Fingerprint string `json:"fingerprint,omitempty"`
}

func (TrustStorage) kind() string { return "trust-storage" }
func (TrustStorage) since() int   { return cutLevel }

func (c TrustStorage) apply(s *State, _ Position) error {
	h := s.Hosts[c.Host]
	if h == nil || c.Device == "" {
		return reject("host %s is not registered, or no device is named", c.Host)
	}
	// Readers keep copies of PowerTrust, so the map is never changed in place.
	trusted := map[string]string{}
	maps.Copy(trusted, h.Power.Storage)
	if trusted[c.Device] = c.Fingerprint; c.Fingerprint == "" {
		delete(trusted, c.Device)
	}
	if h.Power.Storage = trusted; len(trusted) == 0 {
		h.Power.Storage = nil
	}
	return nil
}
