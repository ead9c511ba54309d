package system

import (
	"errors"

	"github.com/haven-ha/haven/internal/agent/host/keyring"
	"github.com/haven-ha/haven/internal/agent/watch/kdump"
	"github.com/haven-ha/haven/internal/daemon/service"
	"github.com/haven-ha/haven/storagebeat"
)

// KdumpToken returns the kernel parameter with which a crash kernel proves that this boot crashed.
// It needs no running agent.
func (r Real) KdumpToken() (string, error) {
	boot, err := service.BootID(r.BootIDFile)
	if err != nil {
		return "", err
	}
	keys, err := keyring.LoadGossipKeys(r.Config.Gossip.KeyFile)
	if err != nil {
		return "", err
	}
	if len(keys) == 0 {
		return "", errors.New("there is no gossip key")
	}
	key, err := storagebeat.PillKey(keys[0], r.Config.Cluster)
	if err != nil {
		return "", err
	}
	return kdump.Token(key, r.Host, boot), nil
}
