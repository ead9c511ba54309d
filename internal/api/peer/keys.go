package peer

import (
	"github.com/haven-ha/haven/internal/client"
)

// KeyChange tells one agent to change its keys.
type KeyChange struct {
	Do          string           `json:"do"`
	Key         client.SecretKey `json:"key,omitempty"` // to install
	Fingerprint string           `json:"fingerprint"`
}
