package storagebeat

import (
	"context"
	"log/slog"
	"strings"
	"testing"
	"time"
)

// served is a Device that sends each request through a child's server, in this process.
type served struct{ *childServer }

func (s served) ReadAll(context.Context) (Contents, error) {
	resp := s.serve(request{Op: opRead, Within: time.Minute})
	if resp.Error != nil {
		return Contents{}, fromWire(resp.Error)
	}
	return resp.contents()
}

func (s served) Write(_ context.Context, b RawHeartbeat) error {
	return fromWire(s.serve(request{Op: opWrite, Host: b.Host, Writer: b.Writer, Within: time.Minute, record: b.Data}).Error)
}

func TestMirroredStoreNeitherVotesNorServesAProof(t *testing.T) {
	for _, mirror := range []string{"", "DRBD"} {
		store, err := Dir().Open(OpenOptions{Path: t.TempDir()})
		if err != nil {
			t.Fatal(err)
		}
		if _, err := store.Init(t.Context(), InitOptions{Cluster: "c"}); err != nil {
			t.Fatal(err)
		}
		find := func(string) (string, error) { return mirror, nil }
		dev := served{&childServer{store: store, before: func(op) {}, mirror: mirrorLookup{find: find}}}
		for _, req := range []request{{Op: opWriteVote, record: make([]byte, VoteBlockSize)}, {Op: opReadVote, Count: 1}} {
			req.Within = time.Minute
			err := fromWire(dev.serve(req).Error)
			if refused := err != nil && strings.Contains(err.Error(), "it is on DRBD"); refused != (mirror != "") || (!refused && err != nil) {
				t.Errorf("on %q, %s: %v", mirror, req.Op, err)
			}
		}
		counted := false
		m, err := NewMonitor(MonitorConfig{
			Store: "s", Cluster: "c", Self: "a", Writer: WriterAgent, Boot: "b1", State: "s1", Incarnation: 1,
			Interval: time.Second, Timeout: time.Minute, StaleAfter: 5 * time.Minute, Wrote: func(Heartbeat) { counted = true },
		}, dev, func() Heartbeat { return Heartbeat{} }, slog.New(slog.DiscardHandler))
		if err != nil {
			t.Fatal(err)
		}
		m.heartbeat(t.Context())
		m.read(t.Context())
		if h := m.Snapshot().Health; !h.Trusted() || h.Mirror != mirror || counted != (mirror == "") {
			t.Errorf("on %q: the write counts for a watchdog: %v; %+v", mirror, counted, h)
		}
	}
}
