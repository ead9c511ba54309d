package command

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/haven-ha/haven/fencing"
)

func TestTool(t *testing.T) {
	tests := []struct{ name, script, stdout, stderr, err string }{
		{name: "separate streams", script: "cat; echo note >&2", stdout: "input", stderr: "note\n"},
		{name: "long output", script: "head -c 100000 /dev/zero", stdout: strings.Repeat("\x00", 100000)},
		{name: "too long", script: "head -c 17000000 /dev/zero", err: "run /bin/sh: its output is longer than 16 MiB"},
		{name: "failure", script: "echo half; echo secret >&2; exit 3", stderr: "secret\n", err: "run /bin/sh: exit status 3"},
		{name: "truncated line", script: "(head -c 20000 /dev/zero; echo; echo last) >&2", stderr: "last\n"},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			tool, err := NewTool(launcher(), "/bin/sh", time.Minute, 1)
			if err != nil {
				t.Fatal(err)
			}
			stdout, stderr, err := tool.Run(t.Context(), []string{"-c", tt.script}, "input")
			message := ""
			if err != nil {
				message = err.Error()
			}
			if string(stdout) != tt.stdout || string(stderr) != tt.stderr || message != tt.err {
				t.Errorf("got %.40q, %.40q, %v", stdout, stderr, err)
			}
		})
	}
}

func TestToolThatHangs(t *testing.T) {
	tool, err := NewTool(launcher(), "/bin/sleep", 50*time.Millisecond, 1)
	if err != nil {
		t.Fatal(err)
	}
	if _, _, err := tool.Run(t.Context(), []string{"600"}, ""); !errors.Is(err, fencing.ErrUnreachable) {
		t.Errorf("got %v, want ErrUnreachable", err)
	}
}
