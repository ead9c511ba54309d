// Package patience lets a request ask, through its context, for longer timeouts in all of its
// storage checks. The timeouts are nested, so all are multiplied by the same factor. A share
// that hangs then still leaves time to check the others.
package patience

import (
	"context"
	"time"
)

const factor = 6

type key struct{}

// Extend returns a context in which WithTimeout waits six times as long.
func Extend(ctx context.Context) context.Context { return context.WithValue(ctx, key{}, true) }

// Extended reports whether ctx comes from Extend.
func Extended(ctx context.Context) bool { return ctx.Value(key{}) != nil }

// WithTimeout is [context.WithTimeout] for a check that Extend applies to.
func WithTimeout(ctx context.Context, timeout time.Duration) (context.Context, context.CancelFunc) {
	if Extended(ctx) {
		timeout *= factor
	}
	return context.WithTimeout(ctx, timeout)
}
