package obs

import (
	"context"
	"log/slog"
	"time"
)

// Refusals logs and counts what peers are refused. Each kind is logged once a minute for
// each client, with the number of those since; a peer that asks a thousand times a second
// fills no log. All are counted.
type Refusals struct {
	log   *slog.Logger
	quiet *quiet
	count func(kind string)
}

// NewRefusals makes the one record of refusals of an agent. Count is told of each; it may be nil.
func NewRefusals(log *slog.Logger, count func(kind string)) *Refusals {
	return &Refusals{log: log, quiet: newQuiet(), count: count}
}

// Refuse notes that a client, named by its address, was refused something. The kinds are
// a few fixed words.
func (r *Refusals) Refuse(client, kind string, args ...any) {
	if r.count != nil {
		r.count(kind)
	}
	level, repeated := r.quiet.admit(time.Now(), slog.LevelWarn, kind+" "+client)
	args = append([]any{"client", client, "kind", kind}, args...)
	if repeated > 0 {
		args = append(args, "repeated", repeated)
	}
	r.log.Log(context.Background(), level, "client refused", args...)
}
