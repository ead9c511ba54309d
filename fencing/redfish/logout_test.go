package redfish_test

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"testing"
	"testing/synctest"
	"time"

	"github.com/haven-ha/haven"
)

func (b *vendorBMC) expireSessions() {
	b.mu.Lock()
	defer b.mu.Unlock()
	clear(b.open)
}

// wantOneSession runs ten periodic tests, which must share one session, and one more after that has expired.
func (b *vendorBMC) wantOneSession(t *testing.T) {
	t.Helper()
	d := b.start(t, keepSession)
	defer b.expireSessions()
	for range 10 {
		wantPower(t, d, haven.PowerOn)
		time.Sleep(time.Minute)
	}
	b.want(t, "most sessions at once", func() int { return b.most }, 1)
	b.expireSessions()
	wantPower(t, d, haven.PowerOn)
}

func TestRefusedLogoutsDoNotExhaustSessions(t *testing.T) {
	for _, status := range []int{400, 403, 404, 405, 501} {
		t.Run(fmt.Sprint(status), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				b := newVendor()
				b.front = func(w http.ResponseWriter, r *http.Request) {
					token := r.Header.Get("X-Auth-Token")
					b.mu.Lock()
					expired := token != "" && !b.open[token]
					b.mu.Unlock()
					if expired || r.Method == http.MethodDelete {
						w.WriteHeader(status)
						return
					}
					b.ServeHTTP(w, r)
				}
				b.wantOneSession(t)
			})
		})
	}
}

func TestLogoutDeletesNothingButASession(t *testing.T) {
	const account = "/redfish/v1/AccountService/Accounts/2"
	const redirected = usualSessions + "/redirected"
	for name, location := range map[string]string{
		"no location": "", "all sessions": usualSessions + "/", "an account": account, "a redirect to an account": redirected,
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				b := newVendor()
				b.front = func(w http.ResponseWriter, r *http.Request) {
					switch {
					case r.Method == http.MethodPost:
						login := httptest.NewRecorder()
						b.ServeHTTP(login, r)
						w.Header().Set("X-Auth-Token", login.Header().Get("X-Auth-Token"))
						w.Header().Set("Location", location)
					case r.URL.Path == redirected:
						http.Redirect(w, r, account, http.StatusTemporaryRedirect)
					case r.Method == http.MethodDelete:
						t.Errorf("the driver deleted %s", r.URL.Path)
					default:
						b.ServeHTTP(w, r)
					}
				}
				b.wantOneSession(t)
			})
		})
	}
}
