package join

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/api"
	"github.com/haven-ha/haven/internal/api/peer"
	"github.com/haven-ha/haven/internal/notify"
	"github.com/haven-ha/haven/internal/pki"
)

// Intervals between checks of this host's certificate.
const (
	firstCheck = time.Minute // after the start, and after a check without a master
	checkEvery = time.Hour
	// While the certificate lacks one of the host's addresses, it is checked every addressCheck, at most
	// maxAddressChecks times after each change of the settings.
	addressCheck, maxAddressChecks = 2 * time.Second, 10
)

// Wake starts a check of this host's certificate.
func (sv *Server) Wake() {
	select {
	case sv.wake <- struct{}{}:
	default:
	}
}

// RunRenewal renews this host's certificate when it is due, lacks an address, or is not from the present signer. On
// the master it also warns, once a day, of a signer that expires or cannot be used.
func (sv *Server) RunRenewal(ctx context.Context) {
	timer := time.NewTimer(firstCheck)
	defer timer.Stop()
	warned, hurried := "", 0
	for {
		_, replaced := sv.d.Config.Watch()
		if hurried < maxAddressChecks && sv.lacksAddress() {
			hurried++
			timer.Reset(addressCheck)
		}
		select {
		case <-replaced:
			hurried = 0
			continue
		case <-ctx.Done():
			return
		case <-timer.C:
		case <-sv.wake:
		}
		timer.Reset(checkEvery)
		if !sv.d.Config.Current().Managed() {
			continue
		}
		if today := time.Now().UTC().Format(time.DateOnly); today != warned && sv.warnOfSigner(today) {
			warned = today
		}
		switch err := sv.renew(ctx); {
		case errors.Is(err, haven.ErrNotMaster):
			timer.Reset(firstCheck)
		case err != nil && ctx.Err() == nil:
			sv.d.Log.Warn("could not renew this host's certificate; trying again in an hour", "not_after", sv.d.Credentials.NotAfter(), "error", err)
		}
	}
}

func (sv *Server) warnOfSigner(today string) bool {
	if !sv.d.Consensus.IsMaster() || sv.storedSigner() == nil {
		return false
	}
	var text string
	if signer, err := sv.signer(); err != nil {
		text = err.Error()
	} else if text = signerExpiryWarning(signer.NotAfter(), time.Now()); text == "" {
		return false
	}
	sv.d.Log.Warn("the signer needs attention", "problem", text)
	sv.d.Notices.Notify(notify.Event{Kind: notify.KindCertificateExpires, Text: text, ID: notify.NewID(notify.KindCertificateExpires, signerSecret, today)})
	return true
}

func (sv *Server) renew(ctx context.Context) error {
	master, ok := sv.d.Consensus.Master()
	if !ok {
		return haven.ErrNotMaster
	}
	ctx, cancel := context.WithTimeout(ctx, peer.Timeout)
	defer cancel()
	chain, err := sv.d.Peers.SignerChain.Call(ctx, master, peer.None{})
	if err != nil {
		if !errors.Is(err, haven.ErrNotMaster) && !errors.Is(err, context.Canceled) {
			sv.d.Throttle.Warn(ctx, sv.d.Log, "renewal", "cannot ask the master whether to renew this host's certificate", "master", master, "error", err)
		}
		return fmt.Errorf("%w: %w", haven.ErrNotMaster, err)
	}
	if !sv.d.Credentials.NeedsRenewal(chain.PEM, time.Now()) && (len(chain.PEM) == 0 || !sv.lacksAddress()) {
		return nil
	}
	key, request, err := sv.newRequest()
	if err != nil {
		return err
	}
	cert, err := sv.d.Peers.RenewCertificate.Call(ctx, master, peer.RenewRequest{Request: request, Present: sv.d.Credentials.Certificate()})
	if err != nil {
		return err
	}
	if err := sv.d.Credentials.Replace(pki.Pair{Cert: cert.PEM, Key: key}); err != nil {
		return err
	}
	sv.d.Log.Info("renewed this host's certificate", "not_after", sv.d.Credentials.NotAfter())
	return nil
}

// lacksAddress reports whether this host has an address that is not in its certificate. Agents know each
// other by name, but browsers and the probes of its helper check the address.
func (sv *Server) lacksAddress() bool {
	certified := pki.Addresses(sv.d.Credentials.Certificate())
	return slices.ContainsFunc(sv.d.Config.Current().Hosts[sv.d.Host].Addresses(), func(a netip.Addr) bool { return !slices.Contains(certified, a) })
}

// newRequest returns a new key and a signing request for this host.
func (sv *Server) newRequest() (key, request []byte, err error) {
	if key, err = pki.NewHostKey(); err != nil {
		return nil, nil, err
	}
	request, err = pki.NewRequest(sv.d.Config.Current().Cluster, sv.d.Host, netip.Addr{}, key)
	return key, request, err
}

// ServeSignerChain returns the signer's certificates, or none if there is no signer.
func (sv *Server) ServeSignerChain(context.Context, haven.HostID, peer.None) (peer.Chain, error) {
	if !sv.d.Consensus.IsMaster() {
		return peer.Chain{}, haven.ErrNotMaster
	}
	if stored := sv.storedSigner(); stored != nil {
		return peer.Chain{PEM: []byte(stored.Chain)}, nil
	}
	return peer.Chain{}, nil
}

// ServeRenew issues a certificate for the calling host, if it is a member. Connections between hosts
// outlive both their certificates and their membership, so both are checked here.
func (sv *Server) ServeRenew(_ context.Context, from haven.HostID, q peer.RenewRequest) (peer.Chain, error) {
	if !sv.d.Consensus.IsMaster() {
		return peer.Chain{}, haven.ErrNotMaster
	}
	addr := sv.memberAddress(from)
	if !addr.IsValid() {
		return peer.Chain{}, api.Refused("%s is not a host of the cluster", from)
	}
	if err := sv.d.Credentials.CheckHostCertificate(from, q.Present); err != nil {
		return peer.Chain{}, api.Refused("the present certificate of %s cannot be renewed: %s", from, err)
	}
	request, err := pki.ParseRequest(q.Request)
	if err != nil {
		return peer.Chain{}, api.BadRequest(err)
	}
	signer, err := sv.signer()
	if err != nil {
		return peer.Chain{}, err
	}
	addrs := pki.Addresses(q.Present)
	for _, a := range append([]netip.Addr{addr}, sv.d.Config.Current().Hosts[from].OtherAddresses...) {
		if !slices.Contains(addrs, a) {
			addrs = append(addrs, a)
		}
	}
	cert, err := sv.sign(signer, from, addrs, request)
	if err == nil {
		sv.d.Log.Info("issued a renewed certificate", "host", from, "key", request.KeyID)
	}
	return peer.Chain{PEM: cert}, err
}
