package systemd

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// Units, reboots and power-offs are tested under a real systemd, in test/real/packages.
func TestOnlyTheServiceMayAct(t *testing.T) {
	t.Setenv("PATH", t.TempDir())
	m := Manager{Service: "haven-test.service", Dir: t.TempDir()}
	for _, unit := range []string{"haven-roll-1", "haven-../x", "ssh"} {
		if _, _, err := m.Run(t.Context(), unit, []string{"/none"}); err == nil {
			t.Errorf("%s was accepted", unit)
		}
	}
}

func TestResult(t *testing.T) {
	for _, c := range []struct {
		state, job, result string
		ended              bool
		failure            string
	}{
		{"inactive", "7", "success", false, ""},
		{"activating", "7", "success", false, ""},
		{"active", "", "success", true, ""},
		{"failed", "", "exit-code", true, "failed with exit status 3"},
		{"failed", "", "signal", true, "failed (signal)"},
		{"inactive", "", "success", true, "has an unknown result, because its unit is gone"},
	} {
		ended, failure := result(map[string]string{"ActiveState": c.state, "Job": c.job, "Result": c.result, "ExecMainStatus": "3"})
		if ended != c.ended || failure != c.failure {
			t.Errorf("%+v: got %t, %q", c, ended, failure)
		}
	}
}

func TestCheckProgram(t *testing.T) {
	path := filepath.Join(t.TempDir(), "patch")
	if err := os.WriteFile(path, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	for mode, want := range map[os.FileMode]string{0o755: "", 0o644: "not an executable", 0o775: "other users can change it"} {
		if err := os.Chmod(path, mode); err != nil {
			t.Fatal(err)
		}
		if err := checkProgram(path); (err == nil) != (want == "") || err != nil && !strings.Contains(err.Error(), want) {
			t.Errorf("mode %v: got %v, want %q", mode, err, want)
		}
	}
}
