// Package stores lists the heartbeat store types that a program is built with. Each program passes the
// list to the child processes that do its storage I/O.
package stores

import (
	"github.com/haven-ha/haven/storagebeat"
	"github.com/haven-ha/haven/storagebeat/block"
)

// Types returns all store types except directories, which are built into storagebeat. A type that this
// build does not support returns an error when it is opened.
func Types() []storagebeat.Type {
	return append([]storagebeat.Type{block.Type()}, tagged()...)
}

// SupportedTypeNames returns the names of the store types that this build supports.
func SupportedTypeNames() []string {
	names := []string{storagebeat.TypeDir, storagebeat.TypeBlock}
	if withCeph {
		names = append(names, storagebeat.TypeRados)
	}
	return names
}
