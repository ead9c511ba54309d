package api

import (
	"context"
	"errors"
	"net/http"
	"sync"
	"time"

	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/sys/sleep"
)

// sendTimeout bounds one write to a stream. A slower client is disconnected.
const sendTimeout = 10 * time.Second

// checkEvery is how often a listener's token or certificate is checked again.
const checkEvery = 2 * time.Second

// stream serves a route's server-sent events until the route returns or the caller's credential is no
// longer valid.
func (s *server) stream(w http.ResponseWriter, r *http.Request, route Route, c *Call) {
	rc := http.NewResponseController(w)
	// The server's deadlines suit only finite responses. The read deadline would also cancel the request's context.
	if err := rc.SetReadDeadline(time.Time{}); err != nil {
		s.writeError(w, r, err)
		return
	}
	var watching sync.WaitGroup
	defer watching.Wait()
	ctx, cancel := context.WithCancel(r.Context())
	defer cancel()
	watching.Go(func() {
		for sleep.For(ctx, checkEvery) {
			if isDenied(s.authorise(route.Access, r.WithContext(ctx), &Call{})) {
				cancel()
			}
		}
	})
	begun := false
	send := func(piece []byte) error {
		if !begun {
			begun = true
			w.Header().Set("Content-Type", "text/event-stream")
			w.Header().Set("Cache-Control", "no-store")
			w.Header().Set("X-Content-Type-Options", "nosniff")
			w.Header().Set("X-Accel-Buffering", "no") // Ask proxies not to buffer the stream.
		}
		if err := rc.SetWriteDeadline(time.Now().Add(sendTimeout)); err != nil {
			return err
		}
		if _, err := w.Write(piece); err != nil {
			return err
		}
		if err := rc.Flush(); err != nil {
			return err
		}
		return rc.SetWriteDeadline(time.Time{})
	}
	err := route.Stream(ctx, c, send)
	switch {
	case err != nil && !begun:
		s.writeError(w, r, err)
	case err != nil:
		s.log.Debug("event stream closed", "path", r.URL.Path, "by", c.By, "error", err)
	}
}

// isDenied reports whether err is a definite 401 or 403, as opposed to a failure to check the credential.
func isDenied(err error) bool {
	e, ok := errors.AsType[*client.Error](err)
	return ok && (e.Status == http.StatusUnauthorized || e.Status == http.StatusForbidden)
}
