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
	"github.com/haven-ha/haven/internal/api/peer"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/pki"
)

// Lifetimes of tokens, in days.
const (
	tokenDays    = 90
	maxTokenDays = 3650
)

// grantToken creates a token at the master. The ledger stores only its hash; the secret is returned
// to the caller once.
func (cm *Commands) grantToken(ctx context.Context, c *api.Call) (any, error) {
	var q client.TokenAct
	if err := c.Decode(&q); err != nil {
		return nil, err
	}
	if err := attributeRequest(&q.Act, c); err != nil {
		return nil, err
	}
	if q.Days == 0 {
		q.Days = tokenDays
	}
	if q.Days < 1 || q.Days > maxTokenDays {
		return nil, api.BadRequest(fmt.Errorf("a token must be valid for 1 to %d days", maxTokenDays))
	}
	if _, err := pki.ParseRole(q.Role); err != nil {
		return nil, api.BadRequest(err)
	}
	if !cm.d.Consensus.IsMaster() {
		return cm.audit.forward(ctx, c, q)
	}
	auditOf(ctx).details = auditDetails{Name: q.Name, Role: q.Role, Days: q.Days}
	secret, hash := newToken()
	now := time.Now()
	t := ledger.Token{Name: q.Name, Role: q.Role, Hash: hash, By: q.By, At: now, Until: now.AddDate(0, 0, q.Days), Origin: cm.audit.Origin(c)}
	if err := cm.audit.commitAudited(ctx, ledger.GrantToken{Token: t}); err != nil {
		return nil, err
	}
	cm.d.Log.Warn("operator acted", "by", q.By, "what", c.URI(), "reason", q.Reason, "token_name", t.Name, "role", t.Role)
	cm.notifyOperatorAction(c, q.Act, auditOf(ctx).details)
	return client.NewToken{Token: viewToken(&t), Secret: secret}, nil
}

// newToken returns a random 256-bit secret. Its prefix lets people and scanners recognise a leaked
// token.
func newToken() (secret, hash string) {
	random := make([]byte, 32)
	_, _ = rand.Read(random) // never returns an error; it crashes the program instead
	secret = "haven_" + strings.ToLower(base32.StdEncoding.WithPadding(base32.NoPadding).EncodeToString(random))
	sum := api.HashToken(secret)
	return secret, hex.EncodeToString(sum[:])
}

// tokenLookupSpacing is how long requests with one token gather for a common lookup at the master. It is short,
// because the parallel requests of a single dashboard wait for it too.
const tokenLookupSpacing = 25 * time.Millisecond

// Token looks up a token by its hash. The ledger copy of a former voter is stale and may still hold
// a revoked token, so the local copy is used only while this agent follows the master's log, or
// when no master is reachable.
func (cm *Commands) Token(ctx context.Context, hash api.TokenHash) (api.Token, error) {
	t, known := cm.findLocalToken(hex.EncodeToString(hash[:]))
	follows := cm.d.Consensus.Election.Leader().Host != ""
	master, led := cm.d.Consensus.Master()
	if cm.d.Consensus.IsMaster() || (known && follows) || !led || master == cm.d.Host {
		return cm.localTokenResult(t, known)
	}
	answer, err := cm.tokenLookups.Do(ctx, hash, func(ctx context.Context, begin func() int) (client.Token, error) {
		begin()
		ctx, cancel := context.WithTimeout(ctx, peer.OperatorTimeout)
		defer cancel()
		return cm.d.Peers.LookUpToken.Call(ctx, master, peer.TokenLookup{Hash: hex.EncodeToString(hash[:])})
	})
	switch {
	case err == nil:
		return api.Token{Name: answer.Name, Role: pki.Role(answer.Role)}, nil
	case errors.Is(err, haven.ErrNotFound):
		return api.Token{}, err
	}
	return cm.localTokenResult(t, known)
}

// localTokenResult converts the result of a lookup in the local ledger copy.
func (cm *Commands) localTokenResult(t client.Token, known bool) (api.Token, error) {
	switch {
	case known:
		return api.Token{Name: t.Name, Role: pki.Role(t.Role)}, nil
	case cm.d.Ledger.Generation() == 0:
		return api.Token{}, fmt.Errorf("no master can be reached, and this agent has no copy of the ledger: %w", haven.ErrUnavailable)
	}
	return api.Token{}, haven.ErrNotFound
}

// findLocalToken finds an unexpired token in the local ledger copy. It compares hashes in constant time.
func (cm *Commands) findLocalToken(hash string) (found client.Token, ok bool) {
	cm.d.Ledger.View(func(s *ledger.State, _ ledger.Position) {
		for _, t := range s.Tokens {
			if subtle.ConstantTimeCompare([]byte(t.Hash), []byte(hash)) == 1 && time.Now().Before(t.Until) {
				found, ok = viewToken(t), true
			}
		}
	})
	return found, ok
}

// ServeLookUpToken looks up a token for an agent whose ledger copy is missing or stale.
func (cm *Commands) ServeLookUpToken(_ context.Context, _ haven.HostID, q peer.TokenLookup) (client.Token, error) {
	if !cm.d.Consensus.IsMaster() {
		return client.Token{}, haven.ErrNotMaster
	}
	t, ok := cm.findLocalToken(q.Hash)
	if !ok {
		return client.Token{}, &client.Error{Title: "no such token", Status: http.StatusNotFound}
	}
	return t, nil
}

func (cm *Commands) listTokens(bool) (any, error) {
	out := []client.Token{}
	cm.d.Ledger.View(func(s *ledger.State, _ ledger.Position) {
		for _, name := range s.TokenNames() {
			out = append(out, viewToken(s.Tokens[name]))
		}
	})
	return out, nil
}

func viewToken(t *ledger.Token) client.Token {
	return client.Token{Name: t.Name, Role: t.Role, By: t.By, At: t.At, Until: t.Until}
}
