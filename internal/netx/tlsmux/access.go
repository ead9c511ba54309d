package tlsmux

import (
	"crypto/tls"
	"fmt"
	"maps"
	"time"

	"github.com/haven-ha/haven/internal/pki"
)

// allow keeps everybody but hosts off the streams, and hosts that are none of the
// cluster's off the port. It is part of the handshake, so that the peer learns of it.
// An operator's revoked certificate is refused by the API instead, which can say why.
func (m *Mux) allow(state tls.ConnectionState, peer pki.Identity) error {
	proto := state.NegotiatedProtocol
	if peer.IsHost() && proto != ProtoStanding && m.cfg.Known != nil && !m.cfg.Known(peer.Host) {
		return fmt.Errorf("%w: %s is not in this host's configuration", pki.ErrWrongIdentity, peer)
	}
	if (proto == ProtoRaft || proto == ProtoMigration || proto == ProtoReport || proto == ProtoStanding) && !peer.IsHost() {
		return fmt.Errorf("%w: only hosts may use %s, not %s", pki.ErrWrongIdentity, proto, peer)
	}
	if peer.IsHost() && proto != ProtoStanding {
		return m.cfg.Credentials.CheckRevoked(pki.IDOf(state.PeerCertificates[0]))
	}
	return nil
}

// SetHosts is called after the answers of Config.Known have changed, with the new number of hosts.
// It ends the connections of hosts that are no longer known.
func (m *Mux) SetHosts(hosts int) {
	m.mu.Lock()
	m.hosts = hosts
	m.mu.Unlock()
	m.CutLapsed()
}

// CutLapsed ends the connections whose certificate counts no more. Else whoever has a
// lost key would keep its rights for as long as he keeps a connection open.
func (m *Mux) CutLapsed() {
	m.mu.Lock()
	proved := maps.Clone(m.proved)
	m.mu.Unlock()
	for conn, chains := range proved {
		if err := m.cfg.Credentials.Lapsed(chains, time.Now()); err != nil {
			m.cfg.Refusals.Refuse(remoteIP(conn), "credential", "why", err.Error())
			_ = conn.Close()
		} else if conn.host != "" && m.cfg.Known != nil && !m.cfg.Known(conn.host) {
			_ = conn.Close()
		}
	}
}
