package system

import (
	"context"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/agent/host/vms"
	"github.com/haven-ha/haven/internal/config"
)

// A file of the data directory either survives being saved and loaded again, or fails to load with an error that
// names it.
func FuzzDataFiles(f *testing.F) {
	f.Add([]byte(`{"version":1,"vms":{"00000000-0000-4000-8000-000000000001":{"name":"a","autostart":true,"here":true,"boot":"b"}}}`))
	f.Add([]byte(`{"state":"ABC","incarnation":18446744073709551615}`))
	f.Add([]byte(`{"version":1,"vms":null,"state":""}`))
	f.Add([]byte(``))
	f.Fuzz(func(t *testing.T, data []byte) {
		dir := t.TempDir()
		autostart, identity := filepath.Join(dir, vms.AutostartFileName), filepath.Join(dir, "identity.json")
		for _, path := range []string{autostart, identity} {
			if err := os.WriteFile(path, data, 0o600); err != nil {
				t.Fatal(err)
			}
		}
		all, err := vms.AutostartFile(autostart).Load()
		if err != nil && !strings.Contains(err.Error(), autostart) {
			t.Errorf("%v does not name the file", err)
		}
		if err == nil {
			if err := vms.AutostartFile(autostart).Save(all); err != nil {
				t.Fatal(err)
			}
			if again, err := vms.AutostartFile(autostart).Load(); err != nil || !reflect.DeepEqual(again, all) {
				t.Errorf("%v became %v, %v", all, again, err)
			}
		}
		state, n, err := OpenIdentity(dir, "a")
		if err != nil {
			if !strings.Contains(err.Error(), identity) {
				t.Errorf("%v does not name the file", err)
			}
			return
		}
		if again, next, err := OpenIdentity(dir, "a"); err != nil || state == "" || again != state || next <= n {
			t.Errorf("%q in run %d became %q in run %d, %v", state, n, again, next, err)
		}
	})
}

// fixedResponse answers every request with the same status and body.
type fixedResponse struct {
	code int
	body string
}

func (s fixedResponse) RoundTrip(*http.Request) (*http.Response, error) {
	return &http.Response{StatusCode: s.code, Status: http.StatusText(s.code), Header: http.Header{}, Body: io.NopCloser(strings.NewReader(s.body))}, nil
}

// Any answer shows that the helper is alive. The detail stays short, because it is stored in the ledger as
// evidence.
func FuzzHelperAnswer(f *testing.F) {
	cfg, err := config.Parse("test.yaml", []byte(`
cluster: prod-a
gossip: {key_file: /k}
api: {ca_file: /a, cert_file: /b, key_file: /c}
helper: {plain: true}
fencing: {action: none}
hosts: {kvm-01: {address: 127.0.0.1}}
`))
	if err != nil {
		f.Fatal(err)
	}
	f.Add(200, `{"unit":"havend.service","active":"failed","sub":"failed","result":"signal","since":"2026-01-02T03:04:05Z"}`)
	f.Add(500, `{"count":-1}`)
	f.Add(200, ``)
	f.Fuzz(func(t *testing.T, code int, body string) {
		alive, detail := askHelper(context.Background(), &http.Client{Transport: fixedResponse{code, body}}, cfg, nil, "kvm-01")
		if alive != haven.Yes || detail == "" || len(detail) > 300 {
			t.Errorf("%s, %q", alive, detail)
		}
	})
}
