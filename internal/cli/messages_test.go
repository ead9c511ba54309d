package cli

import (
	"context"
	"errors"
	"net"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/haven-ha/haven/internal/cli/setup"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/config"
)

func TestBeforeInitTheAdviceIsInit(t *testing.T) {
	for _, command := range []string{"status", "doctor"} {
		var out strings.Builder
		code := Run(t.Context(), Env{
			Args: []string{command, "--config", filepath.Join(t.TempDir(), "haven.yaml")}, Stdout: &out, Stderr: &out, Getenv: func(string) string { return "" },
			Dial: func(context.Context, string, string) (net.Conn, error) { return nil, syscall.ENOENT },
		})
		if code != ExitUnreachable || !strings.Contains(out.String(), "'haven init'") || strings.Contains(out.String(), "systemctl") {
			t.Errorf("%s: exit %d: %s", command, code, &out)
		}
	}
}

func TestInstallationShowsProblemsFromTheThirdHost(t *testing.T) {
	for hosts := 1; hosts <= 3; hosts++ {
		var out strings.Builder
		a := &app{Stdout: &out}
		r := setup.Result{Status: &client.Status{Hosts: hosts, Armed: true, Readiness: &client.Readiness{
			Problems: []client.ReadinessProblem{{Cause: client.CauseQuorum, Level: client.LevelBlocking}},
		}}}
		a.showInit(r)
		a.showJoin(r)
		if strings.Contains(out.String(), "PROBLEM") != (hosts == 3) || strings.Contains(out.String(), "haven host add") == (hosts == 3) {
			t.Errorf("with %d hosts: %s", hosts, &out)
		}
	}
}

func TestPlaceholdersAreRefused(t *testing.T) {
	for _, reason := range []string{"how you know", "why", "WHY", "what you found", "<why>"} {
		wantUsageError(t, "is a placeholder", "fence", "on", "h1", "--reason", reason)
	}
	wantUsageError(t, "is a placeholder", "host", "remove", "h1", "--by", "NAME")
}

func TestCommandAtTheEndIsNotWrapped(t *testing.T) {
	if got := wrap("If it is off: haven fence confirm h2", 25, true); got != "If it is off:\nhaven fence confirm h2" {
		t.Error(got)
	}
}

func TestUnknownStoreNamesTheSettings(t *testing.T) {
	dir := t.TempDir()
	path := filepath.Join(dir, "haven.yaml")
	text := []byte("cluster: c\ndata_dir: " + dir + "\ngossip: {key_file: /k}\napi: {ca_file: /a, cert_file: /b, key_file: /c}\nhelper: {plain: true}\nfencing: {action: none}\nhosts: {h1: {address: 10.0.0.1}}")
	cfg, err := config.Parse(path, text)
	if err == nil {
		err = errors.Join(os.WriteFile(path, text, 0o600), config.WriteCache(dir, config.Cache{Version: 1, Settings: cfg.Settings()}))
	}
	if _, _, out := runLine(t, "store", "init", "nfs2", "--config", path); err != nil || !strings.Contains(out, "the cluster's settings have no store nfs2") {
		t.Error(out, err)
	}
}
