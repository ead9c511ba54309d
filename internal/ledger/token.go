package ledger

import (
	"maps"
	"regexp"
	"slices"
	"time"
)

// Limits of bearer tokens.
const (
	// MaxTokens limits the number of tokens. An expired token counts until it is revoked.
	MaxTokens = 256
	// maxRevoked limits the hashes of revoked tokens that are kept, so that a delayed duplicate of a grant
	// cannot bring a token back.
	maxRevoked = 64
)

// Token is a bearer token. A caller that presents its secret gets its role.
type Token struct {
	Name string `json:"name"`
	Role string `json:"role"` // viewer, operator or admin
	// Hash is the SHA-256 of the secret, in hex. The secret is random and too long to be found by brute force.
	Hash string    `json:"hash"`
	By   string    `json:"by"` // who made it
	At   time.Time `json:"at"`
	// Until is the expiry time, by the clock of the agent that receives the request.
	Until  time.Time `json:"until"`
	Origin Origin    `json:"origin,omitzero" level:"5"`
}

// GrantToken creates a token.
type GrantToken struct{ Token }

// RevokeToken revokes a token. Hash distinguishes it from later tokens of the same name.
type RevokeToken struct {
	Name string    `json:"name"`
	Hash string    `json:"hash"`
	By   string    `json:"by"`
	At   time.Time `json:"at"`
}

func (GrantToken) kind() string  { return "grant-token" }
func (RevokeToken) kind() string { return "revoke-token" }

var (
	tokenName = regexp.MustCompile(`^[a-zA-Z0-9]([a-zA-Z0-9._@-]*[a-zA-Z0-9])?$`)
	tokenHash = regexp.MustCompile(`^[0-9a-f]+$`)
)

func (c GrantToken) apply(s *State, _ Position) error {
	old := s.Tokens[c.Name]
	switch {
	case len(c.Name) > 64 || !tokenName.MatchString(c.Name):
		return rejectReworded(oldTokenName, "%q is not a valid token name: use up to 64 letters and digits, with ._@- between them", c.Name)
	case !slices.Contains([]string{"viewer", "operator", "admin"}, c.Role):
		return reject("role %q: want viewer, operator or admin", c.Role)
	case len(c.Hash) != 64 || !tokenHash.MatchString(c.Hash):
		return reject("the hash of token %s is damaged", c.Name)
	case c.By == "" || !c.Until.After(c.At):
		return rejectReworded(oldTokenInvalid, "token %s: its creator is missing, or it has already expired", c.Name)
	case slices.Contains(s.RevokedTokenHashes, c.Hash):
		return reject("token %s was revoked", c.Name)
	case old != nil && old.Hash == c.Hash:
		return nil
	case old != nil:
		return rejectReworded(oldTokenExists, "token %s already exists. To replace it, first run: haven token revoke %s", c.Name, c.Name)
	case len(s.Tokens) >= MaxTokens:
		return reject("there are %d tokens, the limit: revoke some", MaxTokens)
	}
	if err := s.checkOrigin(c.Origin); err != nil {
		return err
	}
	if s.Tokens == nil {
		s.Tokens = map[string]*Token{}
	}
	t := c.Token
	s.Tokens[c.Name] = &t
	return nil
}

func (c RevokeToken) apply(s *State, _ Position) error {
	if c.By == "" {
		return reject("no operator is named")
	}
	if t := s.Tokens[c.Name]; t != nil && t.Hash == c.Hash {
		delete(s.Tokens, c.Name)
		s.RevokedTokenHashes = keepLast(append(s.RevokedTokenHashes, c.Hash), maxRevoked)
	}
	if len(s.Tokens) == 0 {
		s.Tokens = nil // match the state after a snapshot is read
	}
	return nil
}

// TokenNames returns the names of the tokens in order.
func (s *State) TokenNames() []string { return slices.Sorted(maps.Keys(s.Tokens)) }
