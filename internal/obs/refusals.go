package obs

import (
	"context"
	"log/slog"
	"time"
)

// Refusals logs and counts refused requests and connections. Each kind is logged once a minute per
// client, with the number of repetitions, so that a client cannot flood the log.
type Refusals struct {
	log     *slog.Logger
	repeats *repeatFilter
	count   func(kind string)
}

// NewRefusals returns a Refusals that writes to log. If count is not nil, it is called for every refusal.
func NewRefusals(log *slog.Logger, count func(kind string)) *Refusals {
	return &Refusals{log: log, repeats: newRepeatFilter(), count: count}
}

// Refuse records a refusal for the client with the given address. kind must come from a small fixed set.
func (r *Refusals) Refuse(client, kind string, args ...any) {
	if r.count != nil {
		r.count(kind)
	}
	level, repeated := r.repeats.admit(time.Now(), slog.LevelWarn, kind+" "+client)
	args = append([]any{"client", client, "kind", kind}, args...)
	if repeated > 0 {
		args = append(args, "repeated", repeated)
	}
	r.log.Log(context.Background(), level, "client refused", args...)
}
