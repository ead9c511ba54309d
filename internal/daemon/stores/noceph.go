//go:build !ceph

package stores

import (
	"github.com/haven-ha/haven/storagebeat"
	"github.com/haven-ha/haven/storagebeat/rados"
)

// withCeph reports whether this build supports stores in Ceph pools.
const withCeph = false

// tagged returns placeholders for the store types that need a build tag. Opening one fails with an explanation.
func tagged() []storagebeat.Type {
	return []storagebeat.Type{{
		Name: storagebeat.TypeRados,
		Open: func(storagebeat.OpenOptions) (storagebeat.Backend, error) { return nil, rados.ErrNotBuilt },
	}}
}
