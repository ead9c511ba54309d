package client

import (
	"net/url"
	"time"

	"github.com/haven-ha/haven"
)

// PathWhoAmI returns the caller's identity. PathSession starts (POST) and ends (DELETE) a browser session.
const (
	PathWhoAmI  = "/v1/whoami"
	PathSession = "/v1/session"
)

// WhoAmI is the caller's identity, as the agent authenticated it.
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

// PathTokens lists (GET) and creates (POST) bearer tokens.
const PathTokens = "/v1/tokens"

// PathRevokeToken returns the path that revokes the named token.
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
	Days int    `json:"days,omitempty"` // lifetime; 0 means 90
}

// NewToken is a newly created token. Its secret is returned only this once.
type NewToken struct {
	Token
	Secret string `json:"secret"`
}

// PathAudit lists what operators did and tried, the latest first.
const PathAudit = "/v1/audit"

// Audit is the audit log entry for one modifying request.
type Audit struct {
	At time.Time `json:"at"`
	By string    `json:"by"`
	// Role is the caller's role, and Via the authentication method: certificate, token, session or local.
	// From is the caller's address, which is empty for the local socket. Agent is the host that received
	// the request.
	Role  string       `json:"role,omitempty"`
	Via   string       `json:"via,omitempty"`
	From  string       `json:"from,omitempty"`
	Agent haven.HostID `json:"agent,omitempty"`
	What  string       `json:"what"` // method and path
	Host  haven.HostID `json:"host,omitempty"`
	// With summarises the request's parameters, such as a token's name and role or a migration's target.
	// Long summaries are truncated.
	With string `json:"with,omitempty"`
	// Reason is the reason that the caller gave. Force is set if the caller overrode a check.
	Reason string `json:"reason,omitempty"`
	Force  bool   `json:"force,omitempty"`
	// Outcome is done, refused, failed, or begun if the result is unknown. Detail explains it.
	Outcome string `json:"outcome,omitempty"`
	Detail  string `json:"detail,omitempty"`
	// Sentence says who did what, and DetailText repeats Detail.
	Sentence   string `json:"sentence,omitempty"`
	DetailText string `json:"detail_text,omitempty"`
}
