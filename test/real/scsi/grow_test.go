//go:build scsi

package scsi

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/sys/fileid"
	"github.com/haven-ha/haven/internal/testkit/must"
	"github.com/haven-ha/haven/vmrestart/libvirt"
	"github.com/haven-ha/haven/vmrestart/libvirt/vmneeds"
)

type realFiles struct{}

func (realFiles) Identify(_ context.Context, path string) (string, error) { return fileid.Of(path) }

// startLibvirt starts libvirtd in this machine, and returns a client of its test driver, which needs no QEMU.
func startLibvirt(t *testing.T) *libvirt.Client {
	t.Helper()
	dir := t.TempDir()
	must.NoError(t, os.WriteFile(dir+"/conf", fmt.Appendf(nil, "auth_unix_rw = \"none\"\nunix_sock_dir = %q\n", dir), 0o600))
	daemon := exec.CommandContext(t.Context(), "libvirtd", "--config", dir+"/conf", "--pid-file", dir+"/pid")
	daemon.Env = append(os.Environ(), "LIBVIRT_DRIVER_DIR="+dir) // It has no drivers to load.
	daemon.Stderr = os.Stderr
	must.NoError(t, daemon.Start())
	t.Cleanup(func() { _ = daemon.Wait() })
	c := libvirt.New(libvirt.Options{Socket: dir + "/libvirt-sock", URI: "test:///default"})
	t.Cleanup(c.Close)
	var err error
	for deadline := time.Now().Add(2 * time.Minute); time.Now().Before(deadline); time.Sleep(200 * time.Millisecond) {
		if _, err = c.Running(t.Context()); err == nil {
			break
		}
	}
	must.NoError(t, err)
	return c
}

// writeLastBlock writes where a guest would that has the grown disk.
func writeLastBlock(device string) error {
	f, err := os.OpenFile(device, os.O_WRONLY|os.O_SYNC, 0)
	if err != nil {
		return err
	}
	_, err = f.WriteAt(make([]byte, 4096), 2*sectors*512-4096)
	return errors.Join(err, f.Close())
}

// The LUN is grown and rescanned only on the VM's host. The other host has it through multipath.
func TestGrownLUNNeedsARescan(t *testing.T) {
	const number = 9
	paths := newLUN(t, number, 2)
	home, other := paths[0], newMultipath(t, "c3", paths[1])
	virt := startLibvirt(t)
	needs := vmneeds.Needs{Client: virt, Files: realFiles{}}

	// Both hosts have the disk at one path, as with udev's links.
	disk := "/dev/grown-lun"
	enter := func(device string) {
		_ = os.Remove(disk)
		must.NoError(t, os.Symlink(device, disk))
	}
	check := func() haven.NeedCheck {
		t.Helper()
		enter(home)
		list, err := needs.Of(t.Context(), []byte(`<domain type='test'><name>web</name><uuid>00000000-0000-4000-8000-000000000001</uuid>
<devices><disk type='block'><driver type='raw'/><source dev='`+disk+`'/><target dev='vda'/></disk></devices></domain>`))
		must.NoError(t, err)
		enter(other)
		return needs.Check(t.Context(), slices.DeleteFunc(list, func(n haven.Need) bool { return !n.HoldsData() }), false)[0]
	}
	devices := func() string {
		capabilities, _ := virt.Capabilities(t.Context())
		return capabilities.BlockDevicesSHA
	}
	if got := check(); got.Met != haven.Yes {
		t.Fatalf("before the LUN grows: %s", got)
	}

	before := devices()
	must.NoError(t, os.WriteFile(fmt.Sprintf("%s/core/fileio_%d/lun/control", targetDir, number), fmt.Appendf(nil, "fd_dev_size=%d", 2*sectors*512), 0o600))
	must.NoError(t, os.WriteFile("/sys/block/"+filepath.Base(home)+"/device/rescan", []byte("1"), 0o600))
	must.NoError(t, writeLastBlock(home))
	if devices() == before {
		t.Error("the host reports the same block devices, so the master would not list the needs again")
	}
	refused := func(when string) {
		t.Helper()
		got := check()
		t.Logf("%s: %s", when, got)
		if got.Met != haven.No || !strings.Contains(got.Fix, "rescan-scsi-bus.sh --resize") || writeLastBlock(other) == nil {
			t.Fatalf("%s, the write must fail and the host be refused: %+v", when, got)
		}
	}
	refused("without a rescan")

	run(t, "rescan-scsi-bus.sh", "--resize")
	if got := fileid.ReadBlockDevice(paths[1]); got != (fileid.BlockDevice{Bytes: 2 * sectors * 512}) {
		t.Fatalf("after the advised rescan, the path is %+v", got)
	}
	refused("with only the path rescanned")

	// This is what "multipathd resize map" does.
	run(t, "dmsetup", "--noudevsync", "reload", filepath.Base(other), "--table", fmt.Sprintf("0 %d multipath 0 0 1 1 round-robin 0 1 1 %s 1", 2*sectors, paths[1]))
	run(t, "dmsetup", "--noudevsync", "resume", filepath.Base(other))
	if got := check(); got.Met != haven.Yes {
		t.Errorf("after the rescan: %s", got)
	}
	must.NoError(t, writeLastBlock(other))
}
