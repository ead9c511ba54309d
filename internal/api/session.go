package api

import (
	"context"
	"crypto/rand"
	"crypto/sha256"
	"encoding/base64"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/pki"
)

// TokenHash is the SHA-256 of a token's secret. The secret itself is never stored.
type TokenHash [sha256.Size]byte

// HashToken returns the hash of a token's secret.
func HashToken(secret string) TokenHash { return sha256.Sum256([]byte(secret)) }

// Token is the identity that a bearer token grants.
type Token struct {
	Name string
	Role pki.Role
}

// Tokens looks up the cluster's bearer tokens.
type Tokens interface {
	// Token returns the token with this hash. The error is haven.ErrNotFound if the token is unknown,
	// revoked or expired. Any other error means that the lookup failed.
	Token(ctx context.Context, hash TokenHash) (Token, error)
}

const (
	// sessionCookie has the __Host- prefix, so browsers accept it only over TLS and only for this exact host.
	sessionCookie = "__Host-haven"
	// sessionIdle is a session's idle timeout. An open dashboard polls, so it never reaches it.
	sessionIdle = 12 * time.Hour
	// maxSessions limits the sessions of one token or one creator of links. The least recently used
	// session is evicted.
	maxSessions = 32
	// maxTokenBytes is the maximum accepted length of a token.
	maxTokenBytes = 256
)

// Sessions authenticates callers without a client certificate: by a bearer token, or by a session
// cookie, so that browsers need not store the token. Sessions are valid on this agent only, and
// survive its restart. They end immediately when their token is revoked or expires.
type Sessions struct {
	// Revoked ends the login links of revoked certificates, and their sessions. Set it before use.
	Revoked RevocationCheck

	tokens Tokens
	file   string
	saves  chan chan struct{} // requests to write the file; each is closed afterwards

	mu      sync.Mutex
	all     map[TokenHash]*session // by the hash of the cookie, or of a link's code
	unsaved bool
}

type session struct {
	token TokenHash // zero if it comes from a link that was made without a token
	used  time.Time

	// The rest is set only for login links and their sessions.
	creator string
	who     caller
	until   time.Time
	pending bool // the link has not been opened yet, and its code is not valid as a cookie
}

func (s *session) expired(now time.Time) bool {
	idle := now.Sub(s.used)
	return idle > sessionIdle || (s.pending && idle > linkLifetime) || (!s.until.IsZero() && now.After(s.until))
}

// NewSessions returns an empty session table.
func NewSessions(tokens Tokens) *Sessions {
	return &Sessions{tokens: tokens, saves: make(chan chan struct{}, maxSessions), all: map[TokenHash]*session{}}
}

// Routes returns the login and logout routes.
func (s *Sessions) Routes() []Route {
	return []Route{
		{
			Pattern: "POST " + client.PathSession, Access: AccessPublic, MaxBytes: 1 << 10, Serve: s.login,
			Summary: "Exchanges a bearer token or the code of a login link for a browser session, and sets its cookie.", Body: client.Login{}, Answer: client.WhoAmI{},
			Errors: []int{http.StatusUnauthorized, http.StatusConflict},
		},
		{
			Pattern: "DELETE " + client.PathSession, Access: AccessPublic, Serve: s.logout,
			Summary: "Ends the browser session, if there is one.", Answer: client.Done{},
		},
	}
}

// identify authenticates a request by its bearer token or session cookie.
func (s *Sessions) identify(r *http.Request) (caller, Via, error) {
	if s == nil {
		return caller{}, "", unauthenticated("no certificate")
	}
	var sess session
	via := ViaToken
	if header := r.Header.Get("Authorization"); header != "" {
		scheme, secret, _ := strings.Cut(header, " ")
		if !strings.EqualFold(scheme, "Bearer") || secret == "" || len(secret) > maxTokenBytes {
			return caller{}, "", unauthenticated("the Authorization header must be: Bearer TOKEN")
		}
		sess.token = HashToken(secret)
	} else {
		cookie, err := r.Cookie(sessionCookie)
		if err != nil {
			return caller{}, "", unauthenticated("send a client certificate or a bearer token")
		}
		var known bool
		if sess, known = s.resume(HashToken(cookie.Value), time.Now()); !known {
			return caller{}, "", unauthenticated("the session has expired; sign in again")
		}
		if via = ViaSession; sess.creator != "" {
			via = viaLink
		}
	}
	who, err := s.callerOf(r.Context(), sess)
	return who, via, err
}

// callerOf returns a session's user, unless its token or certificate is no longer valid.
func (s *Sessions) callerOf(ctx context.Context, sess session) (caller, error) {
	if sess.creator != "" && sess.token == (TokenHash{}) {
		return sess.who, s.Revoked.check(sess.who.credential.Certificate)
	}
	t, err := s.tokens.Token(ctx, sess.token)
	switch {
	case unknownToken(err):
		return caller{}, unauthenticated("the token is unknown, revoked or expired")
	case err != nil:
		return caller{}, fmt.Errorf("cannot verify the token: %w", err)
	case sess.creator != "":
		return sess.who, nil
	}
	return caller{pki.Identity{Role: t.Role, Name: t.Name}, Credential{Token: t.Name}}, nil
}

// login starts a session in exchange for a token or the code of a login link.
func (s *Sessions) login(ctx context.Context, c *Call) (any, error) {
	var q client.Login
	if err := c.Decode(&q); err != nil {
		return nil, err
	}
	sess := session{token: HashToken(q.Token)}
	if q.Link != "" { // An opened link is used up, also by a browser that does not need it.
		var err error
		if sess, err = s.redeem(q.Link, c.At); err != nil {
			return nil, err
		}
	}
	if c.Via == ViaCertificate || c.Via == ViaLocal {
		return nil, problem(http.StatusConflict, "refused", "you are already authenticated by your "+string(c.Via)+", so a token would be ignored")
	}
	if (q.Token == "" && q.Link == "") || len(q.Token) > maxTokenBytes {
		return nil, unauthenticated("this is not a valid token")
	}
	who, err := s.callerOf(ctx, sess)
	if err != nil {
		return nil, err
	}
	c.setCookie(s.begin(sess, time.Now()), 0)
	s.awaitSave()
	return client.WhoAmI{Name: who.Name, Role: string(who.Role), Via: string(ViaSession)}, nil
}

// logout ends the session, if there is one.
func (s *Sessions) logout(_ context.Context, c *Call) (any, error) {
	if cookie, err := c.req.Cookie(sessionCookie); err == nil && s.end(HashToken(cookie.Value)) {
		s.awaitSave()
	}
	c.setCookie("", -1)
	return client.Done{Status: "done"}, nil
}

// setCookie sets the session cookie, or deletes it if age is negative. Scripts cannot read the cookie,
// and cross-site requests do not carry it.
func (c *Call) setCookie(value string, age int) {
	cookie := http.Cookie{Name: sessionCookie, Value: value, Path: "/", MaxAge: age, Secure: true, HttpOnly: true, SameSite: http.SameSiteStrictMode}
	c.responseHeader.Add("Set-Cookie", cookie.String())
}

// begin stores a new session and returns its cookie value.
func (s *Sessions) begin(sess session, now time.Time) string {
	secret := make([]byte, 32)
	_, _ = rand.Read(secret) // rand.Read never returns an error.
	cookie := base64.RawURLEncoding.EncodeToString(secret)
	s.mu.Lock()
	defer s.mu.Unlock()
	var same []TokenHash
	for id, old := range s.all {
		switch {
		case old.expired(now):
			delete(s.all, id)
		case old.token == sess.token && old.creator == sess.creator:
			same = append(same, id)
		}
	}
	if len(same) >= maxSessions {
		delete(s.all, slices.MinFunc(same, func(a, b TokenHash) int { return s.all[a].used.Compare(s.all[b].used) }))
	}
	sess.used, s.unsaved = now, true
	s.all[HashToken(cookie)] = &sess
	return cookie
}

// resume returns the active session with this ID, and resets its idle timer.
func (s *Sessions) resume(id TokenHash, now time.Time) (session, bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	sess := s.all[id]
	if sess == nil || sess.pending || sess.expired(now) {
		return session{}, false
	}
	sess.used, s.unsaved = now, true
	return *sess, true
}

// end ends a session, and reports whether there was one.
func (s *Sessions) end(id TokenHash) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.all[id] == nil {
		return false
	}
	delete(s.all, id)
	s.unsaved = true
	return true
}
