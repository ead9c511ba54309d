package peer

// PathTokenLookup is where an agent without a copy of the ledger asks the master for
// the token with a hash.
const PathTokenLookup = "/v1/master/token"

// TokenLookup asks for a token by its SHA-256, in hexadecimal digits.
type TokenLookup struct {
	Hash string `json:"hash"`
}

// PathRecord is where an agent has the master write an audit entry for it.
const PathRecord = "/v1/master/record"
