package system

import (
	"errors"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/haven-ha/haven/internal/agent/host/vms/transfer"
	"github.com/haven-ha/haven/internal/explain/doctor"
)

// An ordinary file stands in for the kernel's.
func TestMigrationSocketIsCreatedWithItsLabel(t *testing.T) {
	for file, want := range map[string]string{"sockcreate": "system_u:system_r:svirt_socket_t:s0", "refused/sockcreate": ""} {
		var log strings.Builder
		dir := t.TempDir()
		m := libvirtMover{labelFile: filepath.Join(dir, file), log: slog.New(slog.NewTextHandler(&log, nil))}
		label := func() string {
			text, _ := os.ReadFile(m.labelFile)
			return strings.TrimSpace(string(text))
		}
		var atCreation string
		ln, err := m.listenForQEMU(func() (net.Listener, error) {
			atCreation = label()
			return listenLocal(filepath.Join(dir, "s"))
		})
		if err != nil {
			t.Fatal(err)
		}
		ln.Close()
		if atCreation != want || label() != "" || strings.Contains(log.String(), "WARN") != (want == "") {
			t.Errorf("%s: the label is %q, and afterwards %q; log: %s", file, atCreation, label(), &log)
		}
	}
}

func TestDoctorReportsTheTunnelUntilADirectMigration(t *testing.T) {
	m := libvirtMover{log: slog.New(slog.DiscardHandler)}
	for _, direct := range []error{errors.New("permission denied"), nil} {
		m.recordTransport(transfer.Job{To: "b"}, direct)
		r := doctor.Examine(doctor.Collected{Facts: []doctor.Facts{{Host: "a", Agent: true, System: doctor.System{Tunnelled: m.tunnelled.Load()}}}})
		warns := slices.ContainsFunc(r.Findings, func(f doctor.Finding) bool {
			return f.Weight == doctor.Warn && strings.Contains(f.Found, "to b, fell back to libvirt's tunnel: permission denied")
		})
		if warns != (direct != nil) {
			t.Errorf("after %v: %+v", direct, r.Findings)
		}
	}
}
