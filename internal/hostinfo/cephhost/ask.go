package cephhost

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/haven-ha/haven/internal/plain"
)

// CallTimeout bounds one run of ceph. Without a quorum or a manager, it would wait for minutes.
const CallTimeout = 15 * time.Second

// Runner runs the ceph program once. Any exit code but 0 is an error, which must not quote the output.
type Runner interface {
	Run(ctx context.Context, args []string, input string) (stdout, stderr []byte, err error)
}

// Host is the Ceph installation of one host.
type Host struct {
	// Sockets is the directory of the daemons' admin sockets, /run/ceph.
	Sockets fs.FS
	Program Runner
}

var (
	socketName = regexp.MustCompile(`(?:^|/)ceph-(mon|osd)\.(\w[\w.-]*)\.asok$`)
	// errorLine matches the program's own errors. The library's log is never quoted, because it can contain a key.
	errorLine = regexp.MustCompile(`(?m)^(Error |\[errno |invalid mon).*$`)
)

// daemons returns the IDs of the monitors and OSDs that run here. cephadm keeps their sockets one directory down.
func (h *Host) daemons() (monitors, osds []string) {
	ids := map[string][]string{}
	for _, pattern := range []string{"*.asok", "*/*.asok"} {
		names, _ := fs.Glob(h.Sockets, pattern) // Only a bad pattern is an error.
		for _, name := range names {
			if m := socketName.FindStringSubmatch(name); m != nil {
				ids[m[1]] = append(ids[m[1]], m[2])
			}
		}
	}
	return ids["mon"], ids["osd"]
}

// Ask asks Ceph whether all monitors and OSDs of this host may stop together.
func (h *Host) Ask(ctx context.Context) Answer {
	monitors, osds := h.daemons()
	if len(monitors)+len(osds) == 0 {
		return Answer{}
	}
	a := h.okToStop(ctx, "mon", monitors)
	if a.State == Needed {
		a.Why = "Ceph's monitors would have no quorum without the host"
	}
	if a.State != MayStop {
		return a
	}
	if a = h.okToStop(ctx, "osd", osds); a.State == Needed {
		return h.explainRefusal(ctx)
	}
	return a
}

// okToStop asks about the daemons of one kind. It leaves the reason for Needed to its caller.
func (h *Host) okToStop(ctx context.Context, kind string, ids []string) Answer {
	if len(ids) == 0 {
		return Answer{State: MayStop}
	}
	_, stderr, err := h.run(ctx, append([]string{kind, "ok-to-stop"}, ids...)...)
	message := plain.Clip(errorLine.FindString(stderr), 200)
	const unknown, cannotAsk = "Ceph cannot say whether the host may stop: ", "Haven cannot ask Ceph whether the host may stop: "
	switch {
	case err == nil && message == "": // For a monitor that Ceph does not know, there is a message and no error.
		return Answer{State: MayStop}
	case strings.HasPrefix(message, "Error EBUSY"):
		return Answer{State: Needed}
	case deniesAccess(message, stderr):
		return Answer{State: NoAccess, Why: cannotAsk + "client." + User + " has no key there, or lacks read rights"}
	case errors.Is(err, context.DeadlineExceeded):
		asked := map[string]string{"mon": "the monitors", "osd": "the monitors or the manager"}[kind]
		return Answer{State: Unknown, Why: fmt.Sprintf("%s%s did not answer in %s", unknown, asked, plain.Duration(CallTimeout))}
	case strings.Contains(message, "conf_read_file"):
		return Answer{State: NoAccess, Why: cannotAsk + "/etc/ceph/ceph.conf cannot be read there"}
	case message == "":
		return Answer{State: NoAccess, Why: cannotAsk + plain.Clip(err.Error(), 200)}
	}
	return Answer{State: Unknown, Why: unknown + message}
}

func deniesAccess(message, stderr string) bool {
	refused := slices.ContainsFunc([]string{"Error EACCES", "[errno 13]", "[errno 1]"}, func(s string) bool { return strings.HasPrefix(message, s) })
	return refused || strings.Contains(stderr, "keyring")
}

func (h *Host) run(ctx context.Context, args ...string) (stdout []byte, stderr string, err error) {
	ctx, cancel := context.WithTimeout(ctx, CallTimeout)
	defer cancel()
	stdout, messages, err := h.Program.Run(ctx, append([]string{"--id", User, "--format=json"}, args...), "")
	if err != nil && ctx.Err() != nil {
		err = ctx.Err()
	}
	return stdout, string(messages), err
}

// status is the part of "ceph status" that tells a recovery from a lasting fault.
type status struct {
	Health struct {
		Checks map[string]struct{ Summary struct{ Message string } }
	}
	PGMap struct {
		States []struct {
			Name string `json:"state_name"`
		} `json:"pgs_by_state"`
	}
}

// explainRefusal finds out why the OSDs may not stop. The refusal is valid even if that fails.
func (h *Host) explainRefusal(ctx context.Context) Answer {
	const stops = "a Ceph pool would stop without the host"
	var s status
	if out, _, err := h.run(ctx, "status"); err != nil || json.Unmarshal(out, &s) != nil {
		return Answer{State: Needed, Why: stops}
	}
	_, osdDown := s.Health.Checks["OSD_DOWN"]
	flags := s.Health.Checks["OSDMAP_FLAGS"].Summary.Message
	switch {
	case osdDown:
		return Answer{State: Needed, Why: stops + ", because an OSD is down"}
	case s.anyGroupIs("unknown"): // A new manager needs a few seconds to hear from the OSDs.
		return Answer{State: Unknown, Why: "Ceph's manager does not know the state of all placement groups"}
	case !s.anyGroupIs("peering", "activating", "recovering", "recovery_wait", "backfilling", "backfill_wait"):
		return Answer{State: Needed, Why: stops}
	case strings.Contains(flags, "norecover"), strings.Contains(flags, "nobackfill"):
		return Answer{State: Needed, Why: stops + ", and the flag norecover or nobackfill is set"}
	}
	return Answer{State: Recovering, Why: "Ceph is recovering, and needs the host until it has finished"}
}

// anyGroupIs reports whether a placement group has one of these states.
func (s *status) anyGroupIs(states ...string) bool {
	for _, groups := range s.PGMap.States {
		if slices.ContainsFunc(strings.Split(groups.Name, "+"), func(state string) bool { return slices.Contains(states, state) }) {
			return true
		}
	}
	return false
}
