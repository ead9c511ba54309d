package selffence

import (
	"sync"

	"github.com/haven-ha/haven/cluster"
	"github.com/haven-ha/haven/storagebeat"
)

// pillKeys holds the keys that sign ("seal") and verify poison pills.
type pillKeys struct {
	mu   sync.Mutex
	keys [][]byte // the first one seals
}

// set derives the keys from the gossip keys, which only agents have.
func (k *pillKeys) set(cluster string, secrets []cluster.Key) error {
	var keys [][]byte
	for _, s := range secrets {
		key, err := storagebeat.PillKey(s, cluster)
		if err != nil {
			return err
		}
		keys = append(keys, key)
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	k.keys = keys
	return nil
}

func (k *pillKeys) all() [][]byte {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.keys
}

// SealKeys returns the keys that authenticate poison pills. The first one seals new pills.
func (gd *Guard) SealKeys() [][]byte { return gd.pills.keys.all() }

// SetSealKeys replaces the poison pill keys with keys derived from new gossip keys.
func (gd *Guard) SetSealKeys(gossip []cluster.Key) error {
	return gd.pills.keys.set(gd.d.Config.Current().Cluster, gossip)
}
