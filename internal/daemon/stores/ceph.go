//go:build ceph

package stores

import (
	"github.com/haven-ha/haven/storagebeat"
	"github.com/haven-ha/haven/storagebeat/rados"
)

// withCeph reports whether this build supports stores in Ceph pools.
const withCeph = true

// tagged returns the store types that need a build tag.
func tagged() []storagebeat.Type { return []storagebeat.Type{rados.Type()} }
