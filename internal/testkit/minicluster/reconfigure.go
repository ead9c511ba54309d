package minicluster

import (
	"net/netip"
	"time"

	"github.com/haven-ha/haven/internal/config"
	"github.com/haven-ha/haven/internal/pki"
)

// Reconfigure restarts the host's agent with its own edit of the cluster's configuration.
func (h *Host) Reconfigure(edit func(yaml string) string) error {
	yaml := h.c.yaml()
	if h.c.opts.Config != nil {
		yaml = h.c.opts.Config(yaml)
	}
	cfg, err := config.Parse("demo.yaml", []byte(edit(yaml)))
	if err != nil {
		return err
	}
	h.KillAgent()
	h.ownConfig.Store(cfg)
	return h.StartAgent()
}

// CertifyFor gives the host a certificate with the given lifetime. It needs Options.Files.
func (h *Host) CertifyFor(lifetime time.Duration) error {
	pair, err := h.c.ca.IssueHost(h.ID, []netip.Addr{h.Addr}, lifetime)
	if err != nil {
		return err
	}
	return pki.SavePair(pair, h.file("host.pem"), h.file("host.key"), true)
}
