//go:build lab

package firmware

import (
	"context"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
	"time"

	"github.com/haven-ha/haven/internal/testkit/must"
	"github.com/haven-ha/haven/test/lab/uefiguest"
)

// TestLabGuestKeepsItsState moves the state of a running guest, under real OVMF with Secure
// Boot and real swtpm, to a host that has none and then to one that has an older one.
func TestLabGuestKeepsItsState(t *testing.T) {
	template, err := os.ReadFile("/usr/share/OVMF/OVMF_VARS_4M.ms.fd")
	if err != nil {
		t.Skip("OVMF is not installed")
	}
	variables, err := uefiguest.Install(template)
	must.NoError(t, err)
	root, disk := t.TempDir(), filepath.Join(t.TempDir(), "disk")
	l := Location{NVRAM: root + "/nvram/vm_VARS.fd", TPMDir: root + "/swtpm/tpm2"}
	write(t, disk, uefiguest.Disk())
	write(t, l.NVRAM, variables)
	must.NoError(t, os.MkdirAll(l.TPMDir, 0o700))
	s := &Store{}

	var states []State
	var secret [8]byte
	for boots := uint64(1); boots <= 3; boots++ {
		report, powerOff := boot(t, l, disk, boots)
		if boots == 1 {
			secret = report.TPMSecret
		}
		if want := (uefiguest.Report{Boots: boots, UEFIBoots: boots, TPMBoots: boots, TPMSecret: secret}); report != want {
			t.Fatalf("the guest reports %+v, want %+v", report, want)
		}
		states = append(states, sealAndOpen(t, capture(t, s, l)))
		if boots > 1 {
			if err := s.Restore(t.Context(), states[0], false); !errors.Is(err, ErrInUse) {
				t.Errorf("restore under the running guest: %v", err)
			}
			if err := s.Reset(t.Context(), Location{TPMDir: l.TPMDir}); !errors.Is(err, ErrInUse) {
				t.Errorf("reset under the running swtpm: %v", err)
			}
		}
		powerOff()
		must.NoError(t, os.RemoveAll(root))
		for _, state := range states {
			must.NoError(t, s.Restore(t.Context(), state, false))
		}
	}
}

// boot runs the guest until it has reported its boot with this number.
func boot(t *testing.T, l Location, disk string, number uint64) (uefiguest.Report, func()) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
	var running []*exec.Cmd
	powerOff := func() {
		cancel()
		for _, c := range running {
			_ = c.Wait()
		}
	}
	t.Cleanup(powerOff)
	start := func(name string, args ...string) {
		c := exec.CommandContext(ctx, name, args...)
		c.Stderr = t.Output()
		must.NoError(t, c.Start())
		running = append(running, c)
	}
	deadline, _ := ctx.Deadline()
	socket := filepath.Join(t.TempDir(), "tpm")
	start("swtpm", "socket", "--tpm2", "--tpmstate", "dir="+l.TPMDir, "--ctrl", "type=unixio,path="+socket)
	must.Eventually(t, time.Until(deadline), "swtpm", func() bool { _, err := os.Stat(socket); return err == nil })
	start("qemu-system-x86_64", "-nodefaults", "-display", "none", "-machine", "q35,smm=on", "-m", "256",
		"-global", "driver=cfi.pflash01,property=secure,value=on",
		"-drive", "if=pflash,format=raw,readonly=on,file=/usr/share/OVMF/OVMF_CODE_4M.ms.fd",
		"-drive", "if=pflash,format=raw,file="+l.NVRAM, "-drive", "if=virtio,format=raw,file="+disk,
		"-chardev", "socket,id=tpm,path="+socket, "-tpmdev", "emulator,id=tpm,chardev=tpm", "-device", "tpm-crb,tpmdev=tpm")
	var report uefiguest.Report
	must.Eventually(t, time.Until(deadline), "the guest's report", func() bool {
		var err error
		report, err = uefiguest.ReadReport(disk)
		must.NoError(t, err)
		return report.Boots >= number
	})
	return report, powerOff
}
