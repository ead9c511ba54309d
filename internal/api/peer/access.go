package peer

import "github.com/haven-ha/haven/internal/client"

// TokenLookup asks for a token by its SHA-256, in hexadecimal digits.
type TokenLookup struct {
	Hash string `json:"hash"`
}

// RecordRequest asks the master to record what an operator did at another agent.
type RecordRequest struct {
	client.Audit
	// PowerOn means that the agent switched Host on, as it may without a quorum.
	PowerOn bool `json:"power_on,omitempty"`
}
