package netx

import (
	"context"
	"errors"
	"strings"
)

// ErrPathLost is the error of a connection that was closed because its network path failed. Its host
// answers on another path, so a new connection will work.
var ErrPathLost = errors.New("the network path failed, and another one takes over")

// PathLost reports whether err is ErrPathLost, also if a library has kept only its text.
func PathLost(err error) bool {
	return err != nil && strings.Contains(err.Error(), ErrPathLost.Error())
}

type bulkKey struct{}

// WithBulk marks a dial as being for a long transfer. Its connection is never closed with ErrPathLost:
// the transfer may saturate the path so that probes are lost, and cannot be resumed on another path.
func WithBulk(ctx context.Context) context.Context { return context.WithValue(ctx, bulkKey{}, true) }

// IsBulk reports whether ctx comes from WithBulk.
func IsBulk(ctx context.Context) bool { return ctx.Value(bulkKey{}) != nil }
