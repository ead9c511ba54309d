package api

import (
	"context"
	"errors"
	"io/fs"
	"log/slog"
	"os"
	"time"

	"github.com/haven-ha/haven/internal/pki"
	"github.com/haven-ha/haven/internal/sys/atomicfile"
)

const (
	sessionFileVersion = 1
	// saveWait is how long a login or logout waits for the file, so that both work with a hung disk.
	saveWait = 2 * time.Second
	// saveUseEvery is how often the times of last use are saved. A restart shortens the idle timeout by at most this.
	saveUseEvery = 10 * time.Minute
	// saveRetry is the pause after a failed write.
	saveRetry = 5 * time.Second
)

// sessionFile holds the sessions across a restart. It has hashes only, so nobody can log in with its content.
type sessionFile struct {
	Version  int            `json:"version"`
	Sessions []savedSession `json:"sessions"`
}

type savedSession struct {
	Cookie TokenHash `json:"cookie_sha256"`
	Token  TokenHash `json:"token_sha256,omitzero"`
	Used   time.Time `json:"used"`

	// The rest is set only for sessions that come from a login link.
	Creator    string     `json:"creator,omitempty"`
	Name       string     `json:"name,omitempty"`
	Role       pki.Role   `json:"role,omitempty"`
	Credential Credential `json:"credential,omitzero"`
	Until      time.Time  `json:"until,omitzero"`
}

// Load reads the sessions from a file, in which RunSave then keeps them. It must be called before the agent accepts
// connections. An empty path keeps them in memory. After an error, everybody has to log in again.
func (s *Sessions) Load(path string) error {
	if s.file = path; path == "" {
		return nil
	}
	saved, err := atomicfile.ReadVersioned[sessionFile](path, sessionFileVersion)
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, v := range saved.Sessions {
		s.all[v.Cookie] = &session{
			token: v.Token, used: v.Used, creator: v.Creator, until: v.Until,
			who: caller{pki.Identity{Role: v.Role, Name: v.Name}, v.Credential},
		}
	}
	return err
}

// RunSave writes the file after changes until ctx ends. It has its own loop, so that a hung disk blocks no request.
func (s *Sessions) RunSave(ctx context.Context, log *slog.Logger) {
	tick := time.NewTicker(saveUseEvery)
	defer tick.Stop()
	var retry <-chan time.Time
	for s.file != "" {
		done := make(chan struct{})
		select {
		case <-ctx.Done():
			return
		case done = <-s.saves:
		case <-tick.C:
		case <-retry:
		}
		err := s.save()
		close(done)
		if err != nil && retry == nil {
			log.Warn("cannot save the dashboard's logins; a restart of the agent may end them, or undo a logout", "error", err)
		}
		if retry = nil; err != nil {
			retry = time.After(saveRetry)
		}
	}
}

// awaitSave returns once RunSave has tried to write the sessions as they are now, or after saveWait.
func (s *Sessions) awaitSave() {
	if s.file == "" {
		return
	}
	done := make(chan struct{})
	select {
	case s.saves <- done:
	default: // A write is queued already, and will include this change.
	}
	select {
	case <-done:
	case <-time.After(saveWait):
	}
}

// save writes the file if a session has changed. If that fails, as on a full disk, it removes the old file, which may
// have a session that has ended.
func (s *Sessions) save() error {
	content, changed := s.takeChanges(time.Now())
	if !changed {
		return nil
	}
	err := atomicfile.WriteJSON(s.file, content)
	if err == nil {
		return nil
	}
	s.mu.Lock()
	s.unsaved = true
	s.mu.Unlock()
	if removeErr := os.Remove(s.file); !errors.Is(removeErr, fs.ErrNotExist) {
		return errors.Join(err, removeErr)
	}
	return err
}

// takeChanges returns the file's content, and whether that has changed since the last call. It leaves out links that
// have not been opened, so that no restart can make one work twice.
func (s *Sessions) takeChanges(now time.Time) (content sessionFile, changed bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	changed, s.unsaved = s.unsaved, false
	content.Version = sessionFileVersion
	for id, v := range s.all {
		if !v.pending && !v.expired(now) {
			content.Sessions = append(content.Sessions, savedSession{
				Cookie: id, Token: v.token, Used: v.used,
				Creator: v.creator, Name: v.who.Name, Role: v.who.Role, Credential: v.who.credential, Until: v.until,
			})
		}
	}
	return content, changed
}
