package tlsmux

import (
	"crypto/tls"
	"fmt"
	"maps"
	"time"

	"github.com/haven-ha/haven/internal/pki"
)

// allow rejects hosts that are not members, and clients other than hosts on the hosts' protocols. It
// runs during the handshake, so that the peer gets an error. An operator's revoked certificate is
// refused by the API instead, which can give the reason.
func (m *Mux) allow(state tls.ConnectionState, peer pki.Identity) error {
	proto := state.NegotiatedProtocol
	if peer.IsHost() && proto != ProtoMembership && m.cfg.IsMember != nil && !m.cfg.IsMember(peer.Host) {
		return fmt.Errorf("%w: %s is not in this host's configuration", pki.ErrWrongIdentity, peer)
	}
	if (proto == ProtoRaft || proto == ProtoMigration || proto == ProtoReport || proto == ProtoMembership) && !peer.IsHost() {
		return fmt.Errorf("%w: only hosts may use %s, not %s", pki.ErrWrongIdentity, proto, peer)
	}
	if peer.IsHost() && proto != ProtoMembership {
		return m.cfg.Credentials.CheckRevoked(pki.IDOf(state.PeerCertificates[0]))
	}
	return nil
}

// SetHosts is called after the answers of Config.IsMember have changed, with the new number of hosts.
// It ends the connections of hosts that are no longer known.
func (m *Mux) SetHosts(hosts int) {
	m.mu.Lock()
	m.hosts = hosts
	m.mu.Unlock()
	m.CloseUntrusted()
}

// CloseUntrusted closes the connections whose certificate is no longer valid. Otherwise a stolen key would
// keep its access for as long as a connection stays open.
func (m *Mux) CloseUntrusted() {
	m.mu.Lock()
	proved := maps.Clone(m.verifiedChains)
	m.mu.Unlock()
	for conn, chains := range proved {
		if err := m.cfg.Credentials.CheckStillTrusted(chains, time.Now()); err != nil {
			m.cfg.Refusals.Refuse(remoteIP(conn), "credential", "why", err.Error())
			_ = conn.Close()
		} else if conn.host != "" && m.cfg.IsMember != nil && !m.cfg.IsMember(conn.host) {
			_ = conn.Close()
		}
	}
}
