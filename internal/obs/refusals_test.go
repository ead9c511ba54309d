package obs

import (
	"bytes"
	"log/slog"
	"strings"
	"testing"
)

// A client that is refused again and again is in the log once, another one too.
func TestRefusalsAreToldOnce(t *testing.T) {
	var out bytes.Buffer
	counted := 0
	r := NewRefusals(slog.New(slog.NewTextHandler(&out, nil)), func(string) { counted++ })
	for range 1000 {
		r.Refuse("10.0.0.1", "rate")
		r.Refuse("10.0.0.2", "rate", "why", "too fast")
	}
	r.Refuse("10.0.0.1", "right")
	if counted != 2001 {
		t.Errorf("%d were counted, want all 2001", counted)
	}
	if n := strings.Count(out.String(), "\n"); n != 3 || !strings.Contains(out.String(), `client=10.0.0.2 kind=rate why="too fast"`) {
		t.Errorf("%d lines, want 3:\n%s", n, out.String())
	}
}
