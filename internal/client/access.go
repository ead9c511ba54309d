package client

import (
	"net/url"
	"time"

	"github.com/haven-ha/haven"
)

// Where somebody learns who he is, and where a browser's session begins (POST) and
// ends (DELETE).
const (
	PathWhoAmI  = "/v1/whoami"
	PathSession = "/v1/session"
)

// WhoAmI tells who asks, as the agent that is asked knows him.
type WhoAmI struct {
	Name string `json:"name"`
	Role string `json:"role"` // viewer, operator or admin
	Via  string `json:"via"`  // certificate, token, session or local
}

// Login begins a browser's session.
type Login struct {
	Token string `json:"token"`
	// Link is the code of a LoginLink. With it, Token is ignored.
	Link string `json:"link,omitempty"`
}

// PathLoginLink takes a LinkRequest.
const PathLoginLink = PathSession + "/link"

// LinkRequest asks for a LoginLink.
type LinkRequest struct {
	// Role defaults to the caller's, and cannot exceed it.
	Role string `json:"role,omitempty"`
	// By is a name for the audit log. It counts only from an admin.
	By string `json:"by,omitempty"`
}

// LoginLink logs in to one agent's dashboard once, before Until.
type LoginLink struct {
	URL   string    `json:"url"`
	Name  string    `json:"name"`
	Role  string    `json:"role"`
	Until time.Time `json:"until"`
}

// PathTokens is where bearer tokens are listed and made, and one of them revoked.
const PathTokens = "/v1/tokens"

// PathRevokeToken is where a token is revoked.
func PathRevokeToken(name string) string { return PathTokens + "/" + url.PathEscape(name) + "/revoke" }

// Token is a bearer token, without its secret.
type Token struct {
	Name  string    `json:"name"`
	Role  string    `json:"role"`
	By    string    `json:"by"` // who made it
	At    time.Time `json:"at"`
	Until time.Time `json:"until"` // when it expires
}

// TokenAct asks for a token.
type TokenAct struct {
	Act
	Name string `json:"name"`
	Role string `json:"role"`
	Days int    `json:"days,omitempty"` // how long it lives; 0: 90
}

// NewToken is a token that was just made. Its secret is told this once.
type NewToken struct {
	Token
	Secret string `json:"secret"`
}

// PathAudit lists what operators did and tried, the latest first.
const PathAudit = "/v1/audit"

// Audit is one write of an operator.
type Audit struct {
	At time.Time `json:"at"`
	By string    `json:"by"`
	// Role is what he was allowed, Via how he proved who he is (certificate, token,
	// session or local), From the address that he asked from, if it was not the local
	// socket, and Agent the host that he asked.
	Role  string       `json:"role,omitempty"`
	Via   string       `json:"via,omitempty"`
	From  string       `json:"from,omitempty"`
	Agent haven.HostID `json:"agent,omitempty"`
	What  string       `json:"what"` // method and path
	Host  haven.HostID `json:"host,omitempty"`
	// With is what the body said of the act, for people: a token's name and role, the
	// fields of a policy, where a VM is to go. A long one is cut.
	With string `json:"with,omitempty"`
	// Reason is his own, and Force says that he overruled a check.
	Reason string `json:"reason,omitempty"`
	Force  bool   `json:"force,omitempty"`
	// Outcome is done, refused, failed, or begun when no end is known; Detail says why.
	Outcome string `json:"outcome,omitempty"`
	Detail  string `json:"detail,omitempty"`
	// Sentence says who did what, and DetailText repeats Detail. An older agent omits both.
	Sentence   string `json:"sentence,omitempty"`
	DetailText string `json:"detail_text,omitempty"`
}
