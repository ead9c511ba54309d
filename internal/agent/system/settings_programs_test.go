package system

import (
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/config"
)

func TestProgramsOfTheSettingsRunOnlyIfAllowed(t *testing.T) {
	program := filepath.Join(t.TempDir(), "program")
	if err := os.WriteFile(program, []byte("#!/bin/sh\necho \"$1\" >>\"$0.ran\"\n"), 0o700); err != nil {
		t.Fatal(err)
	}
	elsewhere, err := configWithDevices(fmt.Sprintf(`{driver: command, command: {program: %s, arguments: ["{action}", "{host}"], exit_off: 11}}`, program), "{}", "{}",
		fmt.Sprintf(`lock_release: [{name: nfs, paths: [/mnt], command: [%s, "{host}"]}]`, program))
	if err != nil {
		t.Fatal(err)
	}
	for _, allowed := range []bool{false, true} {
		local := config.Default(config.ProfileNormal)
		if local.Helper = elsewhere.Helper; allowed {
			local.AllowedPrograms = []string{program}
		}
		cfg, err := local.WithSettings(elsewhere.Settings(), 1)
		if err != nil {
			t.Fatal(err)
		}
		r := Real{Config: cfg, FenceLauncher: []string{"/bin/sh", "-c", `head -c1 <&3 >/dev/null; printf . >&4; exec "$@" 3<&- 4>&-`, "sh"}}
		devices, err := r.Fences(config.NewSecrets(slog.New(slog.DiscardHandler)))
		if err != nil {
			t.Fatal(err)
		}
		driver := devices["kvm-01"][0][0].Driver
		_, read := driver.Power(t.Context())
		off := driver.Set(t.Context(), haven.ActionOff, nil)
		step, release := r.lockRelease(cfg, cfg.LockRelease[0], "kvm-01")
		if release == nil {
			_, release = step(t.Context())
		}
		for _, err := range []error{read, off, release} {
			if allowed && err != nil || !allowed && !errors.Is(err, config.ErrProgramNotAllowed) {
				t.Errorf("allowed %v: %v", allowed, err)
			}
		}
		if ran, _ := os.ReadFile(program + ".ran"); string(ran) != map[bool]string{true: "status\noff\nkvm-01\n"}[allowed] {
			t.Errorf("allowed %v: it ran with %q", allowed, ran)
		}
	}
}

func TestFenceAgentGetsTheSecretOfAnOption(t *testing.T) {
	program := filepath.Join(t.TempDir(), "fence_pdu")
	if err := os.WriteFile(program, []byte("#!/bin/sh\ntee \"$0.input\" >&2\nexit 1\n"), 0o700); err != nil {
		t.Fatal(err)
	}
	file, err := configWithDevices(fmt.Sprintf(`{driver: command, command: {program: %s, style: fence-agents, options: {community: hunter2}}}`, program), "{address: 10.1.0.1}", "{address: 10.1.0.2}")
	if err != nil {
		t.Fatal(err)
	}
	cfg, err := file.WithSettings(file.Settings(), 1)
	if err != nil {
		t.Fatal(err)
	}
	secrets := config.NewSecrets(slog.New(slog.DiscardHandler))
	devices, err := Real{Config: cfg, FenceLauncher: []string{"/bin/sh", "-c", `head -c1 <&3 >/dev/null; printf . >&4; exec "$@" 3<&- 4>&-`, "sh"}}.Fences(secrets)
	if err != nil {
		t.Fatal(err)
	}
	for value, all := range map[string]map[string]config.Secret{"hunter2": file.InlineSecrets(), "swordfish": {cfg.Settings().SecretNames()[0]: config.NewSecret("swordfish")}} {
		secrets.Replace(all)
		_, err := devices["kvm-01"][0][0].Driver.Power(t.Context())
		if input, _ := os.ReadFile(program + ".input"); !strings.Contains(string(input), "community="+value+"\n") || err == nil || strings.Contains(err.Error(), value) {
			t.Errorf("the agent read %q; error %v", input, err)
		}
	}
}
