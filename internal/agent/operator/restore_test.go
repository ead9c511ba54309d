package operator

import (
	"bytes"
	"context"
	"encoding/base64"
	"io"
	"log/slog"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"runtime"
	"strings"
	"testing"

	"github.com/haven-ha/haven/internal/api"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/ledger/backup"
	"github.com/haven-ha/haven/internal/testkit/must"
)

// postRestore sends a body to a route with the limits of a restore, which only verifies the backup.
func postRestore(t *testing.T, body io.Reader) *httptest.ResponseRecorder {
	t.Helper()
	route := api.Route{
		Pattern: "POST " + client.PathRestore, Access: api.AccessPublic, MaxBytes: client.MaxRestore, LimitBody: limitRestore,
		Serve: func(_ context.Context, c *api.Call) (any, error) {
			var q client.Act
			if err := c.Decode(&q); err != nil {
				return nil, err
			}
			h, _, err := backup.Read(q.File)
			return h, err
		},
	}
	answer := httptest.NewRecorder()
	handler := api.Handler(api.Config{Routes: []api.Route{route}, Log: slog.New(slog.DiscardHandler)})
	handler.ServeHTTP(answer, httptest.NewRequestWithContext(t.Context(), http.MethodPost, client.PathRestore, body))
	return answer
}

func encodedBackup(t *testing.T) string {
	t.Helper()
	snapshot := make([]byte, 300<<10)
	_, err := rand.NewChaCha8([32]byte{}).Read(snapshot)
	must.NoError(t, err)
	file, err := backup.Write(backup.Header{Cluster: "c"}, snapshot)
	must.NoError(t, err)
	return base64.StdEncoding.EncodeToString(file)
}

func TestLargeBackupIsAcceptedHoweverItsJSONIsWritten(t *testing.T) {
	file := encodedBackup(t)
	var wrapped strings.Builder // as the program base64 writes it
	for rest := file; rest != ""; rest = rest[min(76, len(rest)):] {
		wrapped.WriteString(rest[:min(76, len(rest))] + `\n`)
	}
	escaped := strings.NewReplacer("+", `\u002B`, "/", `\/`).Replace(file)
	for name, text := range map[string]string{"plain": file, "wrapped": wrapped.String(), "escaped": escaped} {
		for padding := range 80 { // This moves the point at which the start is cut off.
			body := `{"reason": "` + strings.Repeat("x", padding) + `", "file": "` + text + `", "force": true}`
			if answer := postRestore(t, strings.NewReader(body)); answer.Code != http.StatusOK {
				t.Fatalf("%s, padding %d: %d %s", name, padding, answer.Code, answer.Body)
			}
		}
	}
}

func TestJunkIsRefusedWithoutBeingKeptInMemory(t *testing.T) {
	megabyte := bytes.Repeat([]byte("junk"), 250_000)
	for name, tt := range map[string]struct{ start, want string }{
		"no JSON":             {"", "must be JSON"},
		"no backup":           {`{"file":"`, "not a whole backup"},
		"junk after a backup": {`{"file":"` + strings.TrimRight(encodedBackup(t), "="), "too large"},
	} {
		parts := []io.Reader{strings.NewReader(tt.start)}
		for range 160 {
			parts = append(parts, bytes.NewReader(megabyte))
		}
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		answer := postRestore(t, io.MultiReader(parts...))
		runtime.ReadMemStats(&after)
		if answer.Code/100 != 4 || !strings.Contains(answer.Body.String(), tt.want) {
			t.Errorf("%s: %d %s", name, answer.Code, answer.Body)
		}
		if allocated := after.TotalAlloc - before.TotalAlloc; allocated > 16<<20 {
			t.Errorf("%s: the refusal allocated %d MiB", name, allocated>>20)
		}
	}
}
