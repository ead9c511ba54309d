package peer

import (
	"github.com/haven-ha/haven/internal/client"
)

// KeyChange asks one agent to carry out a step of a gossip key rotation: to add, use or remove a key.
type KeyChange struct {
	Step        string           `json:"do"`
	Key         client.SecretKey `json:"key,omitempty"` // to install
	Fingerprint string           `json:"fingerprint"`
}
