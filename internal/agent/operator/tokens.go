package operator

import (
	"context"
	"crypto/rand"
	"crypto/subtle"
	"encoding/base32"
	"encoding/hex"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/api"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/peer"
	"github.com/haven-ha/haven/internal/pki"
)

// Lifetimes of tokens, in days.
const (
	tokenDays    = 90
	maxTokenDays = 3650
)

// grantToken makes a token at the master. The ledger gets its hash only; who asked is
// told the secret, this once.
func (cm *Commands) grantToken(ctx context.Context, c *api.Call) (any, error) {
	var q client.TokenAct
	if err := c.Decode(&q); err != nil {
		return nil, err
	}
	if err := Sign(&q.Act, c); err != nil {
		return nil, err
	}
	if q.Days == 0 {
		q.Days = tokenDays
	}
	if q.Days < 1 || q.Days > maxTokenDays {
		return nil, api.BadRequest(fmt.Errorf("days: want 1 to %d", maxTokenDays))
	}
	if _, err := pki.ParseRole(q.Role); err != nil {
		return nil, api.BadRequest(err)
	}
	if !cm.d.Consensus.IsMaster() {
		return cm.audit.passOn(ctx, c, q)
	}
	deedOf(ctx).with = particulars{Name: q.Name, Role: q.Role, Days: q.Days}
	secret, hash := newToken()
	now := time.Now()
	t := ledger.Token{Name: q.Name, Role: q.Role, Hash: hash, By: q.By, At: now, Until: now.AddDate(0, 0, q.Days)}
	if err := cm.audit.commitOne(ctx, ledger.GrantToken{Token: t}); err != nil {
		return nil, err
	}
	cm.d.Log.Warn("operator acted", "by", q.By, "what", c.URI(), "reason", q.Reason, "token_name", t.Name, "role", t.Role)
	cm.notifyActed(c, q.Act)
	return client.NewToken{Token: viewToken(&t), Secret: secret}, nil
}

// newToken draws a secret of 256 bits. Its prefix lets people and scanners see what it
// is when it lies where it should not.
func newToken() (secret, hash string) {
	random := make([]byte, 32)
	_, _ = rand.Read(random) // it never fails: without randomness the program ends
	secret = "haven_" + strings.ToLower(base32.StdEncoding.WithPadding(base32.NoPadding).EncodeToString(random))
	sum := api.HashToken(secret)
	return secret, hex.EncodeToString(sum[:])
}

func (cm *Commands) revokeToken(ctx context.Context, c *api.Call, q client.Act) error {
	name, hash := c.Path("name"), ""
	cm.d.Ledger.View(func(s *ledger.State, _ ledger.Position) {
		if t := s.Tokens[name]; t != nil {
			hash = t.Hash
		}
	})
	if hash == "" {
		return fmt.Errorf("token %q: %w", name, haven.ErrNotFound)
	}
	return cm.audit.commitOne(ctx, ledger.RevokeToken{Name: name, Hash: hash, By: q.By, At: time.Now()})
}

// Token finds a token. The copy of the ledger of an agent that votes no more is old: a
// token that was revoked may still be in it. So it counts only while this agent follows
// the master's log, or when no master can be asked.
func (cm *Commands) Token(ctx context.Context, hash api.TokenHash) (api.Token, error) {
	t, known := cm.ownToken(hex.EncodeToString(hash[:]))
	follows := cm.d.Consensus.Election.Leader().Host != ""
	master, led := cm.d.Consensus.Master()
	if cm.d.Consensus.IsMaster() || known && follows || !led || master == cm.d.Host {
		return cm.tokenHere(t, known)
	}
	ctx, cancel := context.WithTimeout(ctx, peer.OperatorTimeout)
	defer cancel()
	answer, err := cm.d.Peers.LookUpToken.Call(ctx, master, peer.TokenLookup{Hash: hex.EncodeToString(hash[:])})
	switch {
	case err == nil:
		return api.Token{Name: answer.Name, Role: pki.Role(answer.Role)}, nil
	case errors.Is(err, haven.ErrNotFound):
		return api.Token{}, err
	}
	return cm.tokenHere(t, known)
}

// tokenHere is the answer from this agent's own copy of the ledger.
func (cm *Commands) tokenHere(t client.Token, known bool) (api.Token, error) {
	switch {
	case known:
		return api.Token{Name: t.Name, Role: pki.Role(t.Role)}, nil
	case cm.d.Ledger.Generation() == 0:
		return api.Token{}, fmt.Errorf("no master can be reached, and this agent has no copy of the ledger: %w", haven.ErrUnavailable)
	}
	return api.Token{}, haven.ErrNotFound
}

// ownToken finds a token that is not over in this agent's copy of the ledger. How long
// that takes tells nothing of the hashes that are there.
func (cm *Commands) ownToken(hash string) (found client.Token, ok bool) {
	cm.d.Ledger.View(func(s *ledger.State, _ ledger.Position) {
		for _, t := range s.Tokens {
			if subtle.ConstantTimeCompare([]byte(t.Hash), []byte(hash)) == 1 && time.Now().Before(t.Until) {
				found, ok = viewToken(t), true
			}
		}
	})
	return found, ok
}

// ServeLookUpToken answers an agent that has no ledger of its own, or an old one.
func (cm *Commands) ServeLookUpToken(_ context.Context, _ haven.HostID, q peer.TokenLookup) (client.Token, error) {
	if !cm.d.Consensus.IsMaster() {
		return client.Token{}, haven.ErrNotMaster
	}
	t, ok := cm.ownToken(q.Hash)
	if !ok {
		return client.Token{}, &client.Error{Problem: client.Problem{Title: "no such token", Status: http.StatusNotFound}}
	}
	return t, nil
}
