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

// TokenHash is the SHA-256 of a token's secret. Nothing else of it is kept anywhere.
type TokenHash [sha256.Size]byte

// HashToken makes the hash of a secret.
func HashToken(secret string) TokenHash { return sha256.Sum256([]byte(secret)) }

// Token is whom a token stands for.
type Token struct {
	Name string
	Role pki.Role
}

// Tokens knows the tokens of the cluster.
type Tokens interface {
	// Token finds the token with this hash. haven.ErrNotFound means that there is
	// none, or none any more; another error that this could not be found out.
	Token(ctx context.Context, hash TokenHash) (Token, error)
}

const (
	// sessionCookie has a prefix by which browsers take it over TLS and for this very
	// host only.
	sessionCookie = "__Host-haven"
	// sessionIdle is after how long without a request a session ends. A page that is
	// open asks all the time.
	sessionIdle = 12 * time.Hour
	// maxSessions bounds the sessions of one token or one creator of links; the one that
	// was used longest ago gives way.
	maxSessions = 32
	// maxTokenBytes bounds what is taken for a token.
	maxTokenBytes = 256
)

// Sessions let people in who have a token and no certificate: with the token itself,
// or, so that no browser need keep it, with a cookie. They are this agent's own and end
// with it; a token that is revoked or over ends its sessions at once.
type Sessions struct {
	// Revoked ends the login links of revoked certificates, and their sessions. Set it before use.
	Revoked RevocationCheck

	tokens Tokens

	mu  sync.Mutex
	all map[TokenHash]*session // by the hash of the cookie, or of a link's code
}

type session struct {
	token TokenHash // zero if it comes from a link that was made without a token
	used  time.Time

	// The rest is set only for login links and their sessions.
	creator string
	who     caller
	until   time.Time
	pending bool // the link has not been opened; its code is no cookie
}

func (s *session) expired(now time.Time) bool {
	idle := now.Sub(s.used)
	return idle > sessionIdle || s.pending && idle > linkLife || !s.until.IsZero() && now.After(s.until)
}

// NewSessions makes the sessions of an agent.
func NewSessions(tokens Tokens) *Sessions {
	return &Sessions{tokens: tokens, all: map[TokenHash]*session{}}
}

// Routes are how a session begins and ends.
func (s *Sessions) Routes() []Route {
	return []Route{
		{
			Pattern: "POST " + client.PathSession, Need: NeedNobody, MaxBytes: 1 << 10, Serve: s.login,
			Summary: "Exchanges a bearer token or the code of a login link for a browser session, and sets its cookie.", Body: client.Login{}, Answer: client.WhoAmI{},
			Errors: []int{http.StatusUnauthorized, http.StatusConflict},
		},
		{
			Pattern: "DELETE " + client.PathSession, Need: NeedNobody, Serve: s.logout,
			Summary: "Ends the browser session, if there is one.", Answer: client.Done{},
		},
	}
}

// identify tells who asks with a token or a cookie.
func (s *Sessions) identify(r *http.Request) (caller, Via, error) {
	if s == nil {
		return caller{}, "", notKnown("no certificate")
	}
	var one session
	via := ViaToken
	if header := r.Header.Get("Authorization"); header != "" {
		scheme, secret, _ := strings.Cut(header, " ")
		if !strings.EqualFold(scheme, "Bearer") || secret == "" || len(secret) > maxTokenBytes {
			return caller{}, "", notKnown("the Authorization header must be: Bearer TOKEN")
		}
		one.token = HashToken(secret)
	} else {
		cookie, err := r.Cookie(sessionCookie)
		if err != nil {
			return caller{}, "", notKnown("send a client certificate or a bearer token")
		}
		var known bool
		if one, known = s.resume(HashToken(cookie.Value), time.Now()); !known {
			return caller{}, "", notKnown("the session has expired; sign in again")
		}
		if via = ViaSession; one.creator != "" {
			via = viaLink
		}
	}
	who, err := s.ask(r.Context(), one)
	return who, via, err
}

// ask returns a session's user, unless its token or certificate is no longer valid.
func (s *Sessions) ask(ctx context.Context, one session) (caller, error) {
	if one.creator != "" && one.token == (TokenHash{}) {
		return one.who, s.Revoked.check(one.who.credential.Certificate)
	}
	t, err := s.tokens.Token(ctx, one.token)
	switch {
	case unknownToken(err):
		return caller{}, notKnown("the token is unknown, revoked or expired")
	case err != nil:
		return caller{}, fmt.Errorf("cannot verify the token: %w", err)
	case one.creator != "":
		return one.who, nil
	}
	return caller{pki.Identity{Role: t.Role, Name: t.Name}, Credential{Token: t.Name}}, nil
}

// login begins a session for whoever has a token or a login link.
func (s *Sessions) login(ctx context.Context, c *Call) (any, error) {
	var q client.Login
	if err := c.Decode(&q); err != nil {
		return nil, err
	}
	one := session{token: HashToken(q.Token)}
	if q.Link != "" { // An opened link is used up, also by a browser that does not need it.
		var err error
		if one, err = s.redeem(q.Link, c.At); err != nil {
			return nil, err
		}
	}
	if c.Via == ViaCertificate || c.Via == ViaLocal {
		return nil, problem(http.StatusConflict, "refused", "you are already authenticated by your "+string(c.Via)+", so a token would be ignored")
	}
	if q.Token == "" && q.Link == "" || len(q.Token) > maxTokenBytes {
		return nil, notKnown("this is not a valid token")
	}
	who, err := s.ask(ctx, one)
	if err != nil {
		return nil, err
	}
	c.setCookie(s.begin(one, time.Now()), 0)
	return client.WhoAmI{Name: who.Name, Role: string(who.Role), Via: string(ViaSession)}, nil
}

// logout ends the session, if there is one.
func (s *Sessions) logout(_ context.Context, c *Call) (any, error) {
	if cookie, err := c.req.Cookie(sessionCookie); err == nil {
		s.end(HashToken(cookie.Value))
	}
	c.setCookie("", -1)
	return client.Done{Status: "done"}, nil
}

// setCookie gives the browser a session, or with an age below 0 takes it away. A script
// cannot read it, and a request that another site begins does not carry it.
func (c *Call) setCookie(value string, age int) {
	cookie := http.Cookie{Name: sessionCookie, Value: value, Path: "/", MaxAge: age, Secure: true, HttpOnly: true, SameSite: http.SameSiteStrictMode}
	c.head.Add("Set-Cookie", cookie.String())
}

// begin makes a session and returns its cookie.
func (s *Sessions) begin(one session, now time.Time) string {
	secret := make([]byte, 32)
	_, _ = rand.Read(secret) // it never fails: without randomness the program ends
	cookie := base64.RawURLEncoding.EncodeToString(secret)
	s.mu.Lock()
	defer s.mu.Unlock()
	var same []TokenHash
	for id, old := range s.all {
		switch {
		case old.expired(now):
			delete(s.all, id)
		case old.token == one.token && old.creator == one.creator:
			same = append(same, id)
		}
	}
	if len(same) >= maxSessions {
		delete(s.all, slices.MinFunc(same, func(a, b TokenHash) int { return s.all[a].used.Compare(s.all[b].used) }))
	}
	one.used = now
	s.all[HashToken(cookie)] = &one
	return cookie
}

// resume finds a session that goes on.
func (s *Sessions) resume(id TokenHash, now time.Time) (session, bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	one := s.all[id]
	if one == nil || one.pending || one.expired(now) {
		return session{}, false
	}
	one.used = now
	return *one, true
}

func (s *Sessions) end(id TokenHash) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.all, id)
}
