package api

import (
	"context"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/pki"
)

// restartingSite is a linkSite whose sessions are in a file.
type restartingSite struct {
	*linkSite
	file string
	stop func()
}

func newRestartingSite(t *testing.T) *restartingSite {
	s := &restartingSite{linkSite: &linkSite{t: t}, file: filepath.Join(t.TempDir(), "sessions.json"), stop: func() {}}
	t.Cleanup(func() { s.stop() })
	s.restart()
	return s
}

// restart is like a crash: nothing is saved at the end.
func (s *restartingSite) restart() {
	s.t.Helper()
	s.stop()
	s.linkSite = newLinkSite(s.t)
	if err := s.sessions.Load(s.file); err != nil {
		s.t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(s.t.Context())
	var saving sync.WaitGroup
	sessions := s.sessions
	saving.Go(func() { sessions.RunSave(ctx, slog.New(slog.DiscardHandler)) })
	s.stop = func() { cancel(); saving.Wait() }
}

func (s *linkSite) loginWithToken() (cookie string) {
	s.t.Helper()
	cookie, _, _ = strings.Cut(s.post(http.StatusOK, "", client.PathSession, `{"token":"secret"}`).Header().Get("Set-Cookie"), ";")
	return cookie
}

func (s *linkSite) logout(cookie string) {
	r := httptest.NewRequest(http.MethodDelete, "https://kvm-01"+client.PathSession, nil)
	r.Header.Set("Cookie", cookie)
	s.handler.ServeHTTP(httptest.NewRecorder(), r)
}

func TestLoginsSurviveARestart(t *testing.T) {
	s := newRestartingSite(t)
	code, unopened := s.code("root", `{"by":"maria","role":"viewer"}`), s.code("root", "{}")
	byLink, byToken, byTokensLink, ended := s.login(http.StatusOK, code), s.loginWithToken(), s.login(http.StatusOK, s.code("token", "{}")), s.loginWithToken()
	s.logout(ended)
	s.restart()
	for cookie, want := range map[string]string{byLink: "viewer maria as root (link)", byToken: "operator ci (token)", byTokensLink: "operator ci (link)"} {
		if by := s.post(http.StatusOK, cookie, "/by", "").Body.String(); !strings.Contains(by, want) {
			t.Errorf("the audit log would say %s, want %s", by, want)
		}
	}
	s.post(http.StatusUnauthorized, ended, "/by", "")
	s.login(http.StatusUnauthorized, code)
	s.login(http.StatusUnauthorized, unopened)
	s.revoked = true
	s.post(http.StatusUnauthorized, byToken, "/by", "")
	s.post(http.StatusUnauthorized, byTokensLink, "/by", "")

	saved, err := os.ReadFile(s.file)
	if err != nil {
		t.Fatal(err)
	}
	for _, secret := range []string{"secret", code, byLink, byToken} {
		if strings.Contains(string(saved), strings.TrimPrefix(secret, sessionCookie+"=")) {
			t.Errorf("the file has %s: %s", secret, saved)
		}
	}
	if info, err := os.Stat(s.file); err != nil || info.Mode().Perm() != 0o600 {
		t.Errorf("the file is not private: %v, %v", info, err)
	}
}

func TestRevokedCertificateEndsARestoredLogin(t *testing.T) {
	s := newRestartingSite(t)
	id := pki.CertificateID{Name: "maria", Key: "0a1b"}
	who := caller{pki.Identity{Role: pki.RoleAdmin, Name: "maria"}, Credential{Certificate: id}}
	cookie := s.login(http.StatusOK, s.sessions.begin(session{creator: "admin maria", who: who, pending: true}, time.Now()))
	s.restart()
	s.post(http.StatusOK, cookie, "/by", "")
	s.sessions.Revoked = func(asked pki.CertificateID) error {
		if asked == id {
			return os.ErrPermission
		}
		return nil
	}
	s.post(http.StatusUnauthorized, cookie, "/by", "")
}

func TestRestartChangesNoExpiry(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newRestartingSite(t)
		idle, used, byLink := s.loginWithToken(), s.loginWithToken(), s.login(http.StatusOK, s.code("root", "{}"))
		time.Sleep(sessionIdle / 2)
		s.post(http.StatusOK, used, "/by", "")
		s.post(http.StatusOK, byLink, "/by", "")
		time.Sleep(sessionIdle / 4)
		s.restart()
		time.Sleep(sessionIdle / 2)
		s.post(http.StatusUnauthorized, idle, "/by", "")
		s.post(http.StatusUnauthorized, byLink, "/by", "")
		s.post(http.StatusOK, used, "/by", "")
	})
}

func TestLogoutLastsIfTheFileCannotBeWritten(t *testing.T) {
	s := newRestartingSite(t)
	cookie := s.loginWithToken()
	if err := os.Mkdir(s.file+".new", 0o700); err != nil { // The temporary file cannot be made, as on a full disk.
		t.Fatal(err)
	}
	s.logout(cookie)
	s.restart()
	s.post(http.StatusUnauthorized, cookie, "/by", "")
}

func TestLoginWorksWithADamagedFileAndAHungDisk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, file := newLinkSite(t), filepath.Join(t.TempDir(), "sessions.json")
		if err := os.WriteFile(file, []byte("damaged"), 0o600); err != nil {
			t.Fatal(err)
		}
		if s.sessions.Load(file) == nil {
			t.Error("the damage is not reported")
		}
		cookie := s.loginWithToken() // RunSave does not run, so no write ends.
		s.post(http.StatusOK, cookie, "/by", "")
		s.logout(cookie)
		s.post(http.StatusUnauthorized, cookie, "/by", "")
	})
}
