package system

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"net/http/httptest"
	"net/netip"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/haven-ha/haven/fencing/scsi"
	"github.com/haven-ha/haven/internal/config"
	"github.com/haven-ha/haven/internal/daemon/helper"
	"github.com/haven-ha/haven/internal/netx"
	"github.com/haven-ha/haven/internal/pki"
	"github.com/haven-ha/haven/internal/testkit/must"
)

const reservingCluster = `cluster: c
data_dir: %[1]s
gossip: {key_file: %[1]s/gossip}
api: {ca_file: %[1]s/ca, cert_file: %[1]s/cert, key_file: %[1]s/key}
helper: {port: %[2]d, cert_file: %[1]s/cert, key_file: %[1]s/key, username: haven, password_file: %[1]s/password}
fencing:
  storage: [san]
  devices:
    san:
      driver: command
      covers: {paths: [/dev/lun]}
      command: {program: %[1]s/fence_scsi, style: fence-agents, proves: storage}
hosts:
  a: {address: 127.0.0.2, fencing: {devices: {san: {command: {options: {key: a1, devices: /dev/lun, sg_persist_path: %[1]s/sg_persist}}}}}}
  b: {address: 127.0.0.1, fencing: {devices: {san: {command: {options: {key: b2, devices: /dev/lun, sg_persist_path: %[1]s/sg_persist}}}}}}
`

// runningVMs is a libvirt with these VMs. If it is nil, libvirt has not started.
type runningVMs []string

func (v runningVMs) Running(context.Context) ([]string, error) {
	if v == nil {
		return nil, errors.New("libvirt is not running")
	}
	return v, nil
}

func TestBootingHostDoesNotReserveALUNUnderRunningVMs(t *testing.T) {
	const reserved, unreserved = "Reservation follows: Key=0xb2", "there is NO reservation held"
	for _, tt := range []struct {
		name, lun string
		others    runningVMs
		want      error
	}{
		{"the array lost the reservation", unreserved, runningVMs{"db"}, scsi.ErrNoReservation},
		{"the LUN is reserved", reserved, runningVMs{"db"}, nil},
		{"no VM runs", unreserved, runningVMs{}, nil},
		{"the whole cluster starts", unreserved, nil, nil},
	} {
		t.Run(tt.name, func(t *testing.T) {
			dir, log := t.TempDir(), slog.New(slog.DiscardHandler)
			ca, err := pki.NewCA("c", 48*time.Hour)
			must.NoError(t, err)
			pair, err := ca.IssueHost("b", []netip.Addr{netip.MustParseAddr("127.0.0.1")}, 24*time.Hour)
			must.NoError(t, err)
			cert, err := tls.X509KeyPair(pair.Cert, pair.Key)
			must.NoError(t, err)
			other, err := helper.New(helper.Options{Username: "haven", Password: "secret", VMs: tt.others, Client: &helper.Client{}, Net: netx.Real{}, Log: log})
			must.NoError(t, err)
			server := httptest.NewUnstartedServer(other)
			server.TLS = &tls.Config{Certificates: []tls.Certificate{cert}}
			server.StartTLS()
			defer server.Close()

			for name, content := range map[string]string{
				"ca": string(ca.Pair().Cert), "password": "secret",
				"sg_persist": "echo " + tt.lun, "fence_scsi": `if grep -qx action=on; then touch "$0.on"; fi`,
			} {
				must.NoError(t, os.WriteFile(filepath.Join(dir, name), []byte(content), 0o600))
			}
			port := netip.MustParseAddrPort(server.Listener.Addr().String()).Port()
			cfg, err := config.Parse("haven.yaml", fmt.Appendf(nil, reservingCluster, dir, port))
			must.NoError(t, err)
			launcher := []string{"/bin/sh", "-c", `head -c1 <&3 >/dev/null; printf . >&4; exec sh "$@" 3<&- 4>&-`, "sh"}
			r := Real{Config: cfg, Host: "a", FenceLauncher: launcher, Log: log}
			storage, err := r.StorageFences(config.NewSecrets(log))
			must.NoError(t, err)
			u := r.Unfencer(nil, storage, "boot")
			u.DoneFile, u.DomainDir = filepath.Join(dir, "done"), dir

			if err := u.Run(t.Context()); !errors.Is(err, tt.want) {
				t.Errorf("got %v, want %v", err, tt.want)
			}
			_, err = os.Stat(filepath.Join(dir, "fence_scsi.on"))
			if registered := err == nil; registered != (tt.want == nil) {
				t.Errorf("the on command ran: %t", registered)
			}
		})
	}
}
