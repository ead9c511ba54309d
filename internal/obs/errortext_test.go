package obs

import (
	"errors"
	"fmt"
	"log/slog"
	"net"
	"strings"
	"testing"
)

func TestErrorsInLogLines(t *testing.T) {
	for raw, want := range map[string]string{
		"connect to host h1: dial tcp 10.0.0.11:7947: connect: no route to host":                  "connect to host h1: no route to host (10.0.0.11:7947)",
		"msgpack decode error [pos 75]: read tcp [fd00::1]:45688->[fd00::5]:7947: i/o timeout":    "timed out ([fd00::5]:7947)",
		"read udp 10.1.0.2:57214->10.1.0.13:623: read: connection refused":                        "connection refused (10.1.0.13:623)",
		"list: dial /run/sock: dial unix /run/sock: connect: connection refused\nread state: EOF": "list: connection refused (/run/sock); read state: unexpected end of data",
		"device does not answer: context deadline exceeded":                                       "device does not answer: timed out",
		"msgpack decode error [pos 1]: invalid length":                                            "msgpack decode error [pos 1]: invalid length",
		"open /srv/EOF: read-only file system":                                                    "open /srv/EOF: read-only file system",
	} {
		for options, text := range map[LogOptions]string{{}: want, {Level: "debug"}: raw, {Format: "json"}: raw} {
			var out strings.Builder
			NewLog(&out, options).Warn("failed", "error", errors.New(raw))
			if !strings.Contains(out.String(), fmt.Sprintf("%q", text)) {
				t.Errorf("%+v: no %q in %s", options, text, &out)
			}
		}
	}
}

func TestOnlyErrorsAreReworded(t *testing.T) {
	var out strings.Builder
	NewLog(&out, LogOptions{}).Warn("sent", "reason", "i/o timeout", "error", nil)
	if !strings.HasSuffix(out.String(), `msg=sent reason="i/o timeout"`+"\n") {
		t.Error(out.String())
	}
}

func TestRoutineRaftMessagesAreNoWarnings(t *testing.T) {
	var out strings.Builder
	log := HCLog(NewLog(&out, LogOptions{Level: "warn"}))
	log.Warn("no known peers, aborting election")
	log.Warn("failed to get previous log", "previous-index", 1, "error", errors.New("log not found"))
	log.Error("failed to accept connection", "error", net.ErrClosed)
	if out.Len() != 0 {
		t.Fatal(out.String())
	}
	log.Warn("failed to get previous log", "previous-index", 1, "error", errors.New("input/output error"))
	log.Error("failed to accept connection", "error", errors.New("too many open files"))
	if strings.Count(out.String(), "\n") != 2 {
		t.Errorf("want both faults, got:\n%s", &out)
	}
}

func TestStepsOfACallAreLeftOut(t *testing.T) {
	for raw, want := range map[string]string{
		"report to h4: open connection: context deadline exceeded":                                    "timed out",
		"report to h4: wait for answer: context deadline exceeded":                                    "no answer in time",
		"report to h4: misdirected request: not the master":                                           "not the master",
		"dial raft server h5/9d1132e9f36b315f: connect to host h5: dial tcp 10.0.0.5:1: i/o timeout":  "connect to host h5: timed out (10.0.0.5:1)",
		"commit hold-vm: apply command: the command may have been committed":                          "the command may have been committed",
		"1 error occurred:\n\t* failed to join 10.0.0.3:2: dial tcp 10.0.0.3:2: i/o timeout\n\n":      "timed out (10.0.0.3:2)",
		"device does not answer: POST /v1/agent/power at h3: http2: client connection lost":           "device does not answer: request to h3: connection lost",
		"2 errors occurred:\n\t* failed to join 10.0.0.3:2: refused\n\t* failed to join [::1]:2: bad": "2 errors occurred:; \t* failed to join 10.0.0.3:2: refused; \t* failed to join [::1]:2: bad",
	} {
		if got := newErrorText().replace(slog.String("after_error", raw)).Value.String(); got != want {
			t.Errorf("%q: got %q, want %q", raw, got, want)
		}
	}
}

func TestRaftServersAreShownAsHosts(t *testing.T) {
	const id = "kvm-3.lab/7c6ff4cd42fa0539"
	for _, server := range []any{id, id + "@10.0.0.13:7947", "{Voter " + id + " " + id + "@10.0.0.13:7947}"} {
		for options, want := range map[LogOptions]string{{}: " peer=kvm-3.lab\n", {Level: "debug"}: id, {Format: "json"}: id} {
			var out strings.Builder
			HCLog(NewLog(&out, options)).Error("failed to appendEntries to", "peer", server)
			if !strings.Contains(out.String(), want) {
				t.Errorf("%+v: no %q in %s", options, want, &out)
			}
		}
	}
	if a := slog.String("target", "/srv/0123456789abcdef"); !newErrorText().replace(a).Equal(a) {
		t.Error("a path was taken for a server")
	}
}
