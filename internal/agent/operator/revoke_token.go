package operator

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/api"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/ledger"
)

// revokeToken revokes an API token. It also accepts the name of a token that no longer exists, as long as
// tokens that were created with it are still valid.
func (cm *Commands) revokeToken(ctx context.Context, c *api.Call, q client.Act) (client.Done, error) {
	revoke := ledger.RevokeToken{Name: c.Path("name"), By: q.By, At: time.Now()}
	cm.d.Ledger.View(func(s *ledger.State, _ ledger.Position) {
		if t := s.Tokens[revoke.Name]; t != nil {
			revoke.Hash = t.Hash
		}
	})
	from := ledger.Creator{Token: revoke.Name}
	if _, others := cm.descendants(from, q.By); revoke.Hash == "" && len(others) == 0 {
		return client.Done{}, fmt.Errorf("token %q: %w", revoke.Name, haven.ErrNotFound)
	}
	answer, err := cm.revoke(ctx, q, from, revoke)
	answer.Ended.Tokens = slices.DeleteFunc(answer.Ended.Tokens, func(t client.Token) bool { return t.Name == revoke.Name })
	return client.Done{Revoked: answer}, err
}

// revoke commits end, the command that revokes a token or certificate. If q.Tokens is set, it also revokes
// the tokens and invitations that were created with that credential.
func (cm *Commands) revoke(ctx context.Context, q client.Act, from ledger.Creator, end ledger.Command) (client.Revoked, error) {
	var answer client.Revoked
	var cmds []ledger.Command
	if q.Tokens {
		answer.Ended, cmds = cm.descendants(from, q.By)
	}
	if err := cm.audit.commitAudited(ctx, append(cmds, end)...); err != nil {
		return client.Revoked{}, err
	}
	answer.Remaining, _ = cm.descendants(from, q.By) // after the commit, to include any that were created meanwhile
	return answer, nil
}

// descendants returns the API tokens and host invitations that were created with the credential from, and
// the commands that would revoke them.
func (cm *Commands) descendants(from ledger.Creator, by string) (found client.Descendants, revoke []ledger.Command) {
	now := time.Now()
	cm.d.Ledger.View(func(s *ledger.State, _ ledger.Position) {
		tokens, invitations := s.Descendants(from, now)
		for _, t := range tokens {
			found.Tokens = append(found.Tokens, viewToken(&t))
			revoke = append(revoke, ledger.RevokeToken{Name: t.Name, Hash: t.Hash, By: by, At: now})
		}
		for _, i := range invitations {
			found.Invitations = append(found.Invitations, i.Host)
			revoke = append(revoke, ledger.RevokeInvitation{Host: i.Host, Hash: i.Hash, By: by, At: now})
		}
	})
	return found, revoke
}

// Origin identifies the credential of a request. It is stored with a token or invitation that the request
// creates, so that both can be revoked together.
func (au *Audit) Origin(c *api.Call) (o ledger.Origin) {
	au.d.Ledger.View(func(s *ledger.State, _ ledger.Position) { o = s.OriginOf(c.Credential.Token, c.Credential.Certificate) })
	return o
}
