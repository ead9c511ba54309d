package helper

import (
	"context"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/daemon/lease"
)

func TestOnlyAnAuthenticatedPostEndsTheLease(t *testing.T) {
	end := LeaseRequest(lease.Record{Boot: "b1", Ended: 3})
	login := []string{"haven", "secret"}
	for _, tt := range []struct {
		name, method, path string
		auth               []string
		noPassword         bool
		code               int
		body               string
		opens              bool
	}{
		{name: "the lease has ended", method: http.MethodPost, path: end, auth: login, code: http.StatusOK, body: `"in_force":0`, opens: true},
		{name: "an earlier lease has ended", method: http.MethodPost, path: leasePath + "?boot=b1&ended=2", auth: login, code: http.StatusOK, body: `"in_force":3`},
		{name: "the lease is revoked", method: http.MethodPost, path: LeaseRequest(lease.Record{Boot: "b1", Ended: 3, Revoked: true}), auth: login, code: http.StatusOK, body: `"in_force":3`},
		{name: "wrong password", method: http.MethodPost, path: end, auth: []string{"haven", "guess"}, code: http.StatusUnauthorized},
		{name: "no password is configured", method: http.MethodPost, path: end, noPassword: true, code: http.StatusForbidden, body: "without a password"},
		{name: "GET", method: http.MethodGet, path: end, auth: login, code: http.StatusNotFound},
		{name: "no number", method: http.MethodPost, path: leasePath + "?boot=b1&ended=-1", auth: login, code: http.StatusBadRequest, body: "serial number"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			state := &lease.State{}
			state.Begin(time.Second, haven.Lease{Serial: 3, Term: time.Second})
			leases := &lease.Helper{Boot: "b1", Now: func() time.Duration { return time.Minute }, Find: func() *lease.State { return state }}
			once, cancel := context.WithCancel(t.Context())
			cancel()
			leases.Run(once)

			o := options(&vms{}, func(o *Options) { o.Lease = leases })
			if !tt.noPassword {
				o.Username, o.Password = login[0], login[1]
			}
			code, body, _ := ask(t, o, tt.method, tt.path, tt.auth...)
			if code != tt.code || !strings.Contains(body, tt.body) || state.InForce() == tt.opens {
				t.Errorf("status %d with %s; the lease is in force: %t", code, body, state.InForce())
			}
		})
	}
}
