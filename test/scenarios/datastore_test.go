//go:build lab

package scenarios

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/test/lab"
)

// TestDatastoreWithoutHeartbeats breaks the storage of a VM while the heartbeats go on elsewhere.
func TestDatastoreWithoutHeartbeats(t *testing.T) {
	t.Parallel()
	s := newSite(t, options{twoStores: true, stores: "{name: beats, type: dir, path: " + lab.HostSecondStorePath + "/.haven}"})
	own := s.slave()
	s.guests(own, "vm1")
	run := func(code int, text string, args ...string) {
		t.Helper()
		out, got := s.haven(own, args...)
		if got != code || !strings.Contains(strings.Join(strings.Fields(out), " "), text) {
			t.Errorf("exit code %d, want %d and %q", got, code, text)
		}
	}
	set := func(onOwn, onOthers lab.StorageMode, text string) {
		t.Helper()
		s.ok(s.lab.Each(func(h *lab.Host) error {
			if h == own {
				return h.Storage(t.Context(), onOwn)
			}
			return h.Storage(t.Context(), onOthers)
		}))
		begun := time.Now()
		ask(s, 90*time.Second, "/v1/status", text, func(st client.Status) bool { return strings.Contains(fmt.Sprint(st.Sentence, st.Readiness), text) })
		t.Logf("%q showed after %s", text, time.Since(begun))
	}
	set(lab.StorageOK, lab.StorageOK, "All 3 hosts are healthy")
	for mode, text := range map[lab.StorageMode]string{lab.StorageRO: "/srv is read-only", lab.StorageHang: "/srv does not respond"} {
		set(lab.StorageOK, mode, text)
		ask(s, 90*time.Second, "/v1/status", "a failing check", func(st client.Status) bool { return !st.Healthy })
		run(5, "no other host can start vm1", "status", "--check")
		set(lab.StorageOK, lab.StorageOK, "All 3 hosts are healthy")
	}
	set(lab.StorageEIO, lab.StorageOK, "/srv returns errors")
	run(5, "VMs cannot use their disks", "status", "--check")
	run(0, "running (storage fault)", "vms")
	set(lab.StorageOK, lab.StorageOK, "All 3 hosts are healthy")
	s.noPowerCommands()
}
