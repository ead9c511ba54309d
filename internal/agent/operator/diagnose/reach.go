package diagnose

import (
	"context"
	"crypto/tls"
	"errors"
	"net"
	"slices"
	"sync"
	"syscall"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/agent/core/members"
	"github.com/haven-ha/haven/internal/agent/watch/detect"
	"github.com/haven-ha/haven/internal/api/peer"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/explain/doctor"
	"github.com/haven-ha/haven/internal/pki"
)

// probeAllHosts probes the ports of all other hosts.
func (dr *Doctor) probeAllHosts(ctx context.Context) []doctor.Reach {
	return ProbeOtherHosts(dr.d.Config.Current().HostIDs(), dr.d.Host, func(id haven.HostID) doctor.Reach {
		r := doctor.Reach{To: id}
		ctx, cancel := context.WithTimeout(ctx, 2*ReachTimeout)
		defer cancel()
		conf, _ := dr.d.Config.Current().Host(id)
		var hello, stream error
		var both sync.WaitGroup
		both.Go(func() { r.Helper, r.HelperWhy = dr.probeHelper(ctx, id) })
		both.Go(func() { _, hello = dr.d.Peers.Hello.Call(ctx, id, peer.None{}) })
		both.Go(func() {
			stream = Connect(ctx, dr.d.Net, members.HostPort(conf.Address, dr.d.Config.Current().Gossip.Port))
		})
		both.Go(func() {
			for _, addr := range dr.d.Paths.Examine(ctx, id) {
				r.LostAddresses = append(r.LostAddresses, addr.String())
			}
		})
		_, packet := dr.d.Consensus.Gossip.Ping(id)
		both.Wait()
		r.API, r.GossipTCP, r.GossipUDP = ClassifyConnection(hello), ClassifyConnection(stream), doctor.AnswerOpen
		if packet != nil {
			r.GossipUDP = doctor.AnswerSilent
		}
		if r.API == doctor.AnswerWrong {
			r.Why = hello.Error()
		}
		return r
	})
}

// probeHelper returns the result of probing a host's helper, and the reason for a failure.
func (dr *Doctor) probeHelper(ctx context.Context, id haven.HostID) (doctor.Answer, string) {
	if conf, _ := dr.d.Config.Current().Host(id); dr.d.Helper == nil || conf.Role == haven.RoleWitness {
		return doctor.AnswerNone, ""
	}
	switch is, detail := dr.d.Helper(ctx, id); {
	case is == haven.Yes && detail != detect.HelperWrongPassword:
		return doctor.AnswerOpen, ""
	case is == haven.No:
		return doctor.AnswerSilent, detail
	default:
		return doctor.AnswerWrong, detail
	}
}

// ProbeOtherHosts calls try for every host except self, at most MaxParallelProbes at a time.
func ProbeOtherHosts(hosts []haven.HostID, self haven.HostID, try func(haven.HostID) doctor.Reach) []doctor.Reach {
	others := slices.DeleteFunc(slices.Clone(hosts), func(id haven.HostID) bool { return id == self })
	all := make([]doctor.Reach, len(others))
	peer.AskAll(others, MaxParallelProbes, func(i int, id haven.HostID) { all[i] = try(id) })
	return all
}

// Dialer is the part of a netx.Stack that opens connections.
type Dialer interface {
	DialContext(ctx context.Context, network, addr string) (net.Conn, error)
}

// Connect opens and closes a TCP connection to addr.
func Connect(ctx context.Context, d Dialer, addr string) error {
	conn, err := d.DialContext(ctx, "tcp", addr)
	if err != nil {
		return err
	}
	return conn.Close()
}

// ClassifyConnection classifies the result of a connection attempt.
func ClassifyConnection(err error) doctor.Answer {
	if err == nil {
		return doctor.AnswerOpen
	}
	if _, answered := errors.AsType[*client.Error](err); answered {
		return doctor.AnswerOpen
	}
	_, cert := errors.AsType[*tls.CertificateVerificationError](err)
	_, record := errors.AsType[tls.RecordHeaderError](err)
	op, _ := errors.AsType[*net.OpError](err)
	switch {
	case errors.Is(err, syscall.ECONNREFUSED):
		return doctor.AnswerRefused
	case cert, record, errors.Is(err, pki.ErrWrongIdentity), op != nil && op.Op == "remote error":
		return doctor.AnswerWrong
	}
	return doctor.AnswerSilent
}
