package libvirt

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	lv "github.com/digitalocean/go-libvirt"

	"github.com/haven-ha/haven/vmrestart/libvirt/libvirttest"
)

// P1: the target may resume only when this migration has succeeded and the source's QEMU has ended.
func TestDepartureNeedsLogAndExit(t *testing.T) {
	const (
		began     = "2026-01-02 03:04:05.678+0000: initiating migration\n"
		migrated  = "2026-01-02 03:04:06.678+0000: shutting down, reason=migrated\n"
		destroyed = "2026-01-02 03:04:06.678+0000: shutting down, reason=destroyed\n"
	)
	for _, tt := range []struct {
		name, log               string
		connected, exited, want bool
	}{
		{"migrated", began + migrated, true, true, true},
		{"QEMU is still there", began + migrated, true, false, false},
		{"QEMU crashed", began, true, true, false},
		{"destroyed", began + destroyed, true, true, false},
		{"only an earlier run migrated", "", true, true, false},
		{"another migration came first", began + migrated, false, true, false},
		{"another migration followed", began + began + migrated, true, true, false},
	} {
		synctest.Test(t, func(t *testing.T) {
			dir, d := t.TempDir(), lv.Domain{Name: "vm", UUID: libvirttest.Running(1).UUID}
			o := Options{StateDir: dir, LogDir: dir, ProcRoot: libvirttest.FakeProc(t, libvirttest.VMNumber(1))}
			write := func(name, text string) error { return os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600) }
			var dep departure
			err := errors.Join(write("vm.pid", "100"), write("vm.log", began+migrated), dep.openLog(&o, d), write("vm.log", began+migrated+tt.log))
			if err == nil && tt.exited {
				err = os.RemoveAll(dep.process)
			}
			if err != nil {
				t.Fatal(err)
			}
			defer dep.log.Close()
			connected := make(chan struct{})
			if tt.connected {
				close(connected)
			}
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			defer cancel()
			if got := dep.await(ctx, connected); got != tt.want {
				t.Errorf("%s: await() = %t", tt.name, got)
			}
		})
	}
}

func TestUsersPauseDiffersFromSwitchOver(t *testing.T) {
	head := func() []byte { return libvirttest.PutDomain(libvirttest.Put32(nil, 1), libvirttest.Running(1)) }
	lifecycle := map[rune][2]uint32{
		's': {uint32(lv.DomainEventSuspended), uint32(lv.DomainEventSuspendedMigrated)},
		'w': {uint32(lv.DomainEventSuspended), uint32(lv.DomainEventSuspendedWatchdog)},
		'r': {uint32(lv.DomainEventResumed), 0},
	}
	// A dot is a pass.
	for events, want := range map[string]bool{"...s.": false, ".s..": true, "s...": true, "sr..s.": false, ".sw..": false, "": false} {
		var w pauseWatch
		for _, letter := range events {
			if e, ok := lifecycle[letter]; ok {
				w.record(procLifecycleEv, libvirttest.Put32(libvirttest.Put32(head(), e[0]), e[1]))
			} else {
				w.record(procIterationEv, libvirttest.Put32(head(), 1))
			}
		}
		if got := w.byUser(); got != want {
			t.Errorf("after %q, byUser() = %t", events, got)
		}
	}
}
