package peer

import "github.com/haven-ha/haven/internal/client"

// PathTokenLookup is where an agent without a copy of the ledger asks the master for
// the token with a hash.
const PathTokenLookup = "/v1/master/token"

// TokenLookup asks for a token by its SHA-256, in hexadecimal digits.
type TokenLookup struct {
	Hash string `json:"hash"`
}

// PathRecord is where an agent has the master write an audit entry for it.
const PathRecord = "/v1/master/record"

// RecordRequest asks the master to record what an operator did at another agent.
type RecordRequest struct {
	client.Audit
	// PowerOn means that the agent switched Host on, as it may without a quorum.
	PowerOn bool `json:"power_on,omitempty"`
}
