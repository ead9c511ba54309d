package system

import (
	"fmt"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/haven-ha/haven/internal/config"
	"github.com/haven-ha/haven/vmrestart/libvirt"
)

// A new agent process removes the migration sockets of an earlier one, and no other file. The test's name is part
// of the sockets' paths, so it must stay short.
func TestMoverRemovesOldSockets(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "migrate")
	const id = "11111111-2222-4333-8444-555555555555"
	for range 2 { // At first, there is no directory.
		if _, err := newMover(nil, "", dir, slog.New(slog.DiscardHandler)); err != nil {
			t.Fatal(err)
		}
	}
	for _, name := range []string{id + ".sock", "own.sock"} {
		ln, err := net.ListenUnix("unix", &net.UnixAddr{Name: filepath.Join(dir, name)})
		if err != nil {
			t.Fatal(err)
		}
		ln.SetUnlinkOnClose(false)
		_ = ln.Close()
	}
	for _, name := range []string{"photo.jpg", "2" + id[1:] + ".sock"} {
		if err := os.WriteFile(filepath.Join(dir, name), nil, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	if _, err := newMover(nil, "", dir, slog.New(slog.DiscardHandler)); err != nil {
		t.Fatal(err)
	}
	entries, err := os.ReadDir(dir)
	var left []string
	for _, e := range entries {
		left = append(left, e.Name())
	}
	if want := []string{"2" + id[1:] + ".sock", "own.sock", "photo.jpg"}; err != nil || !slices.Equal(left, want) {
		t.Errorf("left: %q, %v; want %q", left, err, want)
	}
}

func TestCheckWarnsOfMoreMigrationsThanLibvirtRuns(t *testing.T) {
	for _, n := range []int{libvirt.MostMigrations, libvirt.MostMigrations + 1} {
		cfg, err := configWithDevices("{driver: ipmi, username: haven, password_file: /k/bmc}", "{address: 10.1.0.1}", "{address: 10.1.0.2}", fmt.Sprintf("migration: {max_per_host: %d}", n))
		if err != nil {
			t.Fatal(err)
		}
		warned := slices.ContainsFunc(cfg.Warnings, func(p config.Problem) bool { return p.Key == "migration.max_per_host" })
		if warned != (n > libvirt.MostMigrations) {
			t.Errorf("%d: %v", n, cfg.Warnings)
		}
	}
}
