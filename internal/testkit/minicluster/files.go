package minicluster

import (
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"net/netip"
	"os"
	"path/filepath"

	"github.com/haven-ha/haven/cluster"
	"github.com/haven-ha/haven/election"
	"github.com/haven-ha/haven/internal/agent"
	"github.com/haven-ha/haven/internal/agent/host/keyring"
	"github.com/haven-ha/haven/internal/agent/system"
	"github.com/haven-ha/haven/internal/api/peer"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/pki"
	"github.com/haven-ha/haven/vmrestart"
)

// KeyFile is where a host keeps its gossip keys, with Options.Files.
func (h *Host) KeyFile() string { return h.file("gossip.key") }

func (h *Host) file(name string) string {
	return filepath.Join(h.c.opts.Dir, string(h.ID)+"-"+name)
}

// keepFiles writes what a host is given when it is set up.
func (h *Host) keepFiles() error {
	if err := os.WriteFile(h.KeyFile(), []byte(base64.StdEncoding.EncodeToString(h.c.key)+"\n"), 0o600); err != nil {
		return fmt.Errorf("write gossip key: %w", err)
	}
	if err := h.Certify(h.c.ca, h.c.ca.Pair().Cert); err != nil {
		return err
	}
	var err error
	h.creds, err = pki.LoadCredentials("demo", pki.Files{CA: h.file("ca.pem"), Cert: h.file("host.pem"), Key: h.file("host.key")}, h.c.opts.Log(h.ID))
	return err
}

// Certify gives a host another certificate, and other authorities to believe. Its agent
// takes them up when it is told, or by itself within ten seconds.
func (h *Host) Certify(by *pki.CA, believe []byte) error {
	pair, err := by.IssueHost(h.ID, []netip.Addr{h.Addr}, pki.DefaultHostLifetime)
	if err != nil {
		return err
	}
	return errors.Join(os.WriteFile(h.file("ca.pem"), believe, 0o600), pki.SavePair(pair, h.file("host.pem"), h.file("host.key"), true))
}

func (h *Host) readFiles(d *agent.Deps) (err error) {
	d.GossipKeyFile = h.KeyFile()
	d.RereadGossipKeys = func() ([]cluster.Key, error) { return keyring.LoadGossipKeys(h.KeyFile()) }
	d.GossipKeys, err = d.RereadGossipKeys()
	return err
}

// Reload has the machine's agent read its files again, as a signal does.
func (h *Host) Reload() []error {
	h.mu.Lock()
	l := h.agent
	h.mu.Unlock()
	if l == nil {
		return []error{errors.New("no agent runs")}
	}
	return l.agent.Reload(nil)
}

// RecoverQuorum makes the machine, whose agent must not run, the only voter.
func (h *Host) RecoverQuorum(ctx context.Context, by string, in io.Reader, out io.Writer) error {
	dir, transport := h.c.DataDir(h.ID), h.c.asHost(h.ID, h.c.Net.Stack(h.Addr))
	defer transport.CloseIdleConnections()
	return system.QuorumRecovery{
		Config: h.c.config, Host: h.ID, By: by, In: in, Out: out, Log: h.c.opts.Log(h.ID),
		Raft: election.DirStorage(filepath.Join(dir, "raft")), Journal: vmrestart.FileJournal{Path: filepath.Join(dir, "orders.json")},
		Hello: peer.New("", client.New(transport)).Hello.Call,
	}.Run(ctx)
}

// Authority is the one whose certificates operators are given.
func (c *Cluster) Authority() *pki.CA { return c.ca }

// Trust has operators be given certificates of another authority, and believe only that.
func (c *Cluster) Trust(ca *pki.CA) { c.ca = ca }
