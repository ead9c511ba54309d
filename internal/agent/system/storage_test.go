package system

import (
	"context"
	"errors"
	"net/netip"
	"testing"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/fencing"
	"github.com/haven-ha/haven/internal/agent/watch/power"
	"github.com/haven-ha/haven/internal/config"
)

type undrained struct{ fencing.Driver }

func (undrained) Drain(context.Context) error { return fencing.ErrBusy }

// A fence_scsi device with a password_file is wrapped.
func TestPasswordFileDoesNotHideDrain(t *testing.T) {
	if err := power.DrainDriver(t.Context(), rereadingCommand{Driver: undrained{}}); !errors.Is(err, fencing.ErrBusy) {
		t.Errorf("got %v, want the driver's error", err)
	}
}

func TestNFSDeviceSupportsRefresh(t *testing.T) {
	r := Real{FenceLauncher: []string{"sh"}, Config: &config.Config{Hosts: map[haven.HostID]config.Host{"a": {Address: netip.MustParseAddr("127.0.0.1")}}}}
	dev, err := r.nfsDevice("a", "nfs1", config.Device{NFS: config.NFS{Command: []string{"/bin/false"}}, Covers: haven.Coverage{Paths: []string{"/mnt/nfs1"}}}, nil)
	if _, can := dev.Driver.(interface{ Refresh(context.Context) error }); err != nil || !can || !dev.Refreshes {
		t.Errorf("got %+v, %v", dev, err)
	}
}

func TestNFSDeviceOfAnUncheckedHostProvesNothing(t *testing.T) {
	local := netip.MustParseAddr("127.0.0.1")
	d := config.Device{Driver: "nfs", NFS: config.NFS{Address: local, KeyFile: config.SecretPrefix + config.NFSKeyName}}
	host := config.Host{Address: local, Fencing: config.HostFencing{Storage: []string{"nfs1"}, Devices: map[string]config.Device{"nfs1": d}}}
	host.StorageAddresses = []netip.Addr{local} // Setting them by hand is no check.
	r := Real{FenceLauncher: []string{"sh"}, Config: &config.Config{Hosts: map[haven.HostID]config.Host{"a": host}}}
	errLogin := errors.New("tried to log in")
	dev, err := r.nfsDevice("a", "nfs1", d, func() (string, error) { return "", errLogin })
	if err != nil {
		t.Fatal(err)
	}
	if _, err := dev.Driver.Power(t.Context()); err == nil || errors.Is(err, errLogin) {
		t.Errorf("got %v, want a refusal before the login", err)
	}
}
