package sim_test

import (
	"encoding/json"

	"github.com/haven-ha/haven/internal/testkit/sim"
)

// deepCopy copies a ledger record, so that a script can read it after Cluster.Ledger has returned.
// A plain copy shares its slices with the ledger, which changes their elements in place.
func deepCopy[T any](c *sim.Cluster, record *T) *T {
	copied := new(T)
	data, err := json.Marshal(record)
	if err == nil {
		err = json.Unmarshal(data, copied)
	}
	if err != nil {
		c.Broken("cannot copy %T: %v", record, err)
	}
	return copied
}
