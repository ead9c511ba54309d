package helper

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"os/exec"
	"strconv"
	"strings"
	"sync"
	"time"
)

// AgentUnit is the name of the agent's systemd unit.
const AgentUnit = "havend.service"

// Unit is the state of the agent's systemd unit, as GET /agent returns it.
type Unit struct {
	Unit   string `json:"unit"`
	Active string `json:"active"` // active, failed, inactive, activating …; unknown
	Sub    string `json:"sub,omitempty"`
	// Result is the cause of the unit's failure, such as exit-code, signal, oom-kill or watchdog. It is
	// "success" if there was none.
	Result  string    `json:"result,omitempty"`
	Since   time.Time `json:"since,omitzero"` // time of the last state change
	MainPID int       `json:"main_pid,omitempty"`
	Error   string    `json:"error,omitempty"` // why the state is unknown
}

// String is the state in a few words, such as
// "havend.service is failed (failed, signal) since 2026-01-02T03:04:05Z".
func (u Unit) String() string {
	if u.Active == "" || u.Active == "unknown" {
		return fmt.Sprintf("the state of %s is unknown: %s", AgentUnit, clip(u.Error, 100))
	}
	words := clip(u.Sub, 20)
	if u.Result != "" && u.Result != "success" {
		words += ", " + clip(u.Result, 20)
	}
	s := fmt.Sprintf("%s is %s (%s)", clip(u.Unit, 40), clip(u.Active, 20), words)
	if !u.Since.IsZero() {
		s += " since " + u.Since.UTC().Format(time.RFC3339)
	}
	return s
}

func clip(s string, n int) string { return s[:min(len(s), n)] }

// UnitReader returns the state of the agent's unit. It must return soon after its context ends.
type UnitReader func(ctx context.Context) (Unit, error)

// ShowUnit is a UnitReader that runs "systemctl show".
func ShowUnit(ctx context.Context) (Unit, error) {
	cmd := exec.CommandContext(ctx, "systemctl", "show", AgentUnit, "--property=Id,LoadState,ActiveState,SubState,Result,StateChangeTimestamp,MainPID")
	cmd.Env = append(cmd.Environ(), "TZ=UTC", "LC_ALL=C") // systemd 249 has no --timestamp=unix.
	cmd.WaitDelay = 200 * time.Millisecond
	out, err := cmd.Output()
	if err != nil {
		return Unit{}, fmt.Errorf("ask systemd for %s: %w", AgentUnit, err)
	}
	return parseUnit(string(out))
}

// parseUnit reads the lines NAME=VALUE of systemctl show.
func parseUnit(text string) (Unit, error) {
	v := map[string]string{}
	for line := range strings.Lines(text) {
		if name, value, ok := strings.Cut(strings.TrimSpace(line), "="); ok {
			v[name] = value
		}
	}
	switch {
	case v["ActiveState"] == "":
		return Unit{}, errors.New("systemd returned no state")
	case v["LoadState"] == "not-found":
		return Unit{}, fmt.Errorf("systemd has no %s", AgentUnit)
	}
	u := Unit{Unit: v["Id"], Active: v["ActiveState"], Sub: v["SubState"], Result: v["Result"]}
	if pid, err := strconv.Atoi(v["MainPID"]); err == nil && pid > 0 {
		u.MainPID = pid
	}
	if at, err := time.Parse("Mon 2006-01-02 15:04:05 UTC", v["StateChangeTimestamp"]); err == nil {
		u.Since = at
	}
	return u, nil
}

const (
	// unitTimeout bounds a query to systemd. It is short because a probe of this helper waits for it.
	unitTimeout = 700 * time.Millisecond
	// unitMaxAge is how long a result, including a failure, is reused.
	unitMaxAge = 500 * time.Millisecond
)

// unitCache lets concurrent requests share one query to systemd.
type unitCache struct {
	read UnitReader

	mu    sync.Mutex
	query *unitQuery // the latest query, which may still be running
}

// unitQuery is one query to systemd. Its result is set before done is closed.
type unitQuery struct {
	begun time.Time
	done  chan struct{}
	unit  Unit
}

// get returns the unit's state, which is "unknown" after any failure (P5). It waits little longer than
// unitTimeout.
func (u *unitCache) get(ctx context.Context) Unit {
	f := u.sharedQuery()
	limit := time.NewTimer(unitTimeout + 300*time.Millisecond)
	defer limit.Stop()
	select {
	case <-f.done:
		return f.unit
	case <-ctx.Done():
		return unknownUnit("the request was cancelled")
	case <-limit.C:
		return unknownUnit("systemd does not answer")
	}
}

func unknownUnit(why string) Unit { return Unit{Unit: AgentUnit, Active: "unknown", Error: why} }

// sharedQuery returns the running query or a recent one, or else starts a new query.
func (u *unitCache) sharedQuery() *unitQuery {
	u.mu.Lock()
	defer u.mu.Unlock()
	if f := u.query; f != nil {
		select {
		case <-f.done:
			if time.Since(f.begun) < unitMaxAge {
				return f
			}
		default:
			return f
		}
	}
	f := &unitQuery{begun: time.Now(), done: make(chan struct{})}
	u.query = f
	go func() {
		defer close(f.done)
		if u.read == nil {
			f.unit = unknownUnit("the helper cannot query systemd")
			return
		}
		// The query is shared, so it must not end with one request's context.
		ctx, cancel := context.WithTimeout(context.Background(), unitTimeout)
		defer cancel()
		unit, err := u.read(ctx)
		if err != nil {
			unit = unknownUnit(err.Error())
		}
		f.unit = unit
	}()
	return f
}

// wait blocks until the running query has finished or ctx ends.
func (u *unitCache) wait(ctx context.Context) {
	u.mu.Lock()
	f := u.query
	u.mu.Unlock()
	if f == nil {
		return
	}
	select {
	case <-f.done:
	case <-ctx.Done():
	}
}

func (s *Server) serveAgentUnit(w http.ResponseWriter, r *http.Request) {
	writeJSON(w, http.StatusOK, s.units.get(r.Context()))
}
