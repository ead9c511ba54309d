package operator

import (
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/api"
	"github.com/haven-ha/haven/internal/api/peer"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/pki"
	"github.com/haven-ha/haven/internal/sys/sleep"
)

// After a revocation, the master waits up to revokeWait for all hosts to confirm it, and checks their
// reports every revokePoll.
const revokeWait, revokePoll = 3 * time.Second, 100 * time.Millisecond

func (cm *Commands) revokeCertificate(ctx context.Context, c *api.Call) (any, error) {
	var q client.RevokeCertificateAct
	if err := c.Decode(&q); err != nil {
		return nil, err
	}
	if err := attributeRequest(&q.Act, c); err != nil {
		return nil, err
	}
	if !cm.d.Consensus.IsMaster() {
		return cm.audit.forward(ctx, c, q)
	}
	r, certificate, err := cm.revocationFor(q)
	if err != nil {
		return nil, api.BadRequest(err)
	}
	auditOf(ctx).details = auditDetails{Name: r.Name, KeyID: r.Key}
	if err := cm.checkRevocation(ctx, c, r, certificate); err != nil {
		return nil, err
	}
	from := ledger.Creator{Certificates: r, Token: q.Name} // A person's token usually has that person's name.
	answer, err := cm.revoke(ctx, q.Act, from, ledger.RevokeCertificates{List: pki.Revocations{r}})
	if err != nil {
		return nil, err
	}
	cm.d.Revoked.Add(pki.Revocations{r})
	cm.d.Log.Warn("operator acted", "by", q.By, "what", c.URI(), "reason", q.Reason, "name", r.Name)
	cm.notifyOperatorAction(c, q.Act, auditOf(ctx).details)
	cm.d.Ledger.View(func(s *ledger.State, _ ledger.Position) { answer.Unknown = q.Name != "" && !knowsName(s, q.Name) })
	answer.Pending = cm.awaitRevocation(ctx)
	// Certificates are dated in whole seconds. Wait for the next second, so that the revocation does not cover
	// a certificate that is issued right after this response.
	sleep.For(ctx, min(time.Second, time.Until(r.At.Truncate(time.Second).Add(time.Second))))
	return client.Done{Status: "done", Revoked: answer}, nil
}

// revocationFor returns the revocation that a request asks for, and its certificate if it has one.
func (cm *Commands) revocationFor(q client.RevokeCertificateAct) (r pki.Revocation, id pki.CertificateID, err error) {
	r.At = time.Now()
	switch {
	case (q.Name == "") == (q.Certificate == ""):
		err = errors.New("give either a name or a certificate")
	case q.Name != "":
		r.Name, r.Until = q.Name, cm.d.Credentials.CANotAfter()
		err = pki.CheckName(q.Name)
	default:
		id, r.Until, err = cm.d.Credentials.Describe([]byte(q.Certificate))
		r.Name, r.HostOnly, r.Key = id.Name, id.Host, id.Key
	}
	return r, id, err
}

// checkRevocation refuses a revocation that would lock out a member or the caller, or cannot be stored.
func (cm *Commands) checkRevocation(ctx context.Context, c *api.Call, r pki.Revocation, certificate pki.CertificateID) error {
	switch {
	case r.Covers(c.Credential.Certificate):
		return api.Refused("you are using this certificate; run the command as root on a host, or with another certificate or a token")
	case !cm.d.Revoked.All().HasRoom(r):
		return api.Refused("%d revocations are in force, which is the limit; to lock somebody out, replace the CA as in docs/reference/certificates.md", pki.MaxRevocations)
	}
	host := haven.HostID(r.Name)
	member := cm.d.Hosts.Has(host)
	cm.d.Ledger.View(func(s *ledger.State, _ ledger.Position) { member = member || s.Hosts[host] != nil })
	if !member {
		return nil
	}
	if r.Key != "" {
		ctx, cancel := context.WithTimeout(ctx, peer.Timeout)
		defer cancel()
		current, err := cm.d.Peers.Certificate.Call(ctx, host, peer.None{})
		switch {
		case err != nil:
			return api.Refused("%s is a member and does not answer, so this may be its current certificate. Start its agent, or run 'haven host remove %[1]s'", host)
		case r.Covers(current):
		case certificate.Host && certificate.Issued.After(current.Issued):
			return api.Refused("this certificate is newer than the one that the member %s uses, and may be its next one. Give that host a newer one first", host)
		default:
			return nil
		}
	}
	if !cm.d.Config.Current().Managed() {
		return api.Refused("%s is a member, and needs its current certificate. First run 'haven host remove %[1]s', and delete it from haven.yaml on every host", host)
	}
	return api.Refused("%s is a member, and needs its current certificate. To lock it out, run 'haven host remove %[1]s', which revokes its certificates", host)
}

// knowsName reports whether a name is that of a removed host, or of a certificate in the audit log.
func knowsName(s *ledger.State, name string) bool {
	return slices.ContainsFunc(s.Removed, func(r ledger.Removed) bool { return string(r.Host) == name }) ||
		slices.ContainsFunc(s.Revocations, func(r pki.Revocation) bool { return r.HostOnly && r.Name == name }) ||
		slices.ContainsFunc(s.AuditLog, func(a ledger.Act) bool {
			return a.Via == string(api.ViaCertificate) && strings.HasSuffix(a.By, a.Role+" "+name)
		})
}

// awaitRevocation waits until all hosts report the master's revocation list. It returns the hosts that
// have not done so within revokeWait.
func (cm *Commands) awaitRevocation(ctx context.Context) []haven.HostID {
	ctx, cancel := context.WithTimeout(ctx, revokeWait)
	defer cancel()
	pending := slices.Clone(cm.d.Hosts.All())
	for len(pending) > 0 && sleep.For(ctx, revokePoll) {
		pending = slices.DeleteFunc(pending, func(host haven.HostID) bool {
			report := cm.d.Evidence.ReportOf(host)
			return report != nil && report.RevokedSum == cm.d.Revoked.Sum()
		})
	}
	return pending
}
