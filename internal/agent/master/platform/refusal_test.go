package platform

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"testing"
	"time"

	"github.com/haven-ha/haven/internal/config"
	"github.com/haven-ha/haven/internal/netx"
	"github.com/haven-ha/haven/vmrestart/nova"
)

func TestRefusedCredentialsAreSeldomRetried(t *testing.T) {
	const clouds = "clouds: {c: {auth: {auth_url: %q, user_id: u, project_id: p, password: %s}}}"
	for _, tt := range []struct {
		name, nextPassword string
		status             int
		pause              time.Duration
	}{
		{"same password", "old", http.StatusUnauthorized, 15 * time.Minute},
		{"new password", "new", http.StatusUnauthorized, 15 * time.Second},
		{"Keystone is down", "old", http.StatusServiceUnavailable, 15 * time.Second},
	} {
		t.Run(tt.name, func(t *testing.T) {
			keystone := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(tt.status) }))
			defer keystone.Close()
			open := func(password string) *nova.Client {
				client, err := nova.New(nova.Config{Clouds: fmt.Appendf(nil, clouds, keystone.URL, password), Dial: netx.Real{}.DialContext})
				if err != nil {
					t.Fatal(err)
				}
				return client
			}
			s := survey{cfg: &config.Config{}, client: open("old"), checked: time.Now()}
			_, s.err = s.client.Check(t.Context(), nil)
			next, due := open(tt.nextPassword), s.checked.Add(tt.pause)
			if s.checkDue(due.Add(-time.Second), s.cfg, next) || !s.checkDue(due, s.cfg, next) {
				t.Errorf("after %q, the pause is not %s", s.err, tt.pause)
			}
		})
	}
}
