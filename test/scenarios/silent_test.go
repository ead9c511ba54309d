//go:build lab

package scenarios

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/test/lab"
)

// TestBlackoutWithBrokenConfig: one host boots without its agent and helper. The others' VMs start
// (P12), and its boot gate and hook keep it from starting any (P1).
func TestBlackoutWithBrokenConfig(t *testing.T) {
	s := newSite(t, options{noLocks: true, more: enforced, level: "info", detection: "start_up_grace: 20s"})
	s.whole()
	s.installHooks()
	s.reloadHooks()
	good, broken := s.lab.Host(1), s.lab.Host(3)
	web, waits := s.guest(good, lab.GuestConfig{Name: "web", Slow: true}), s.guest(broken, lab.GuestConfig{Name: "waits", Slow: true})
	s.protectedAnywhere(web, waits)
	s.ok(web.Define(t.Context(), broken))

	file := filepath.Join(broken.ConfigDir, "haven.yaml")
	correct, err := os.ReadFile(file)
	s.ok(err)
	s.ok(os.WriteFile(file, []byte("data_dir: /var/lib/havn\nlog: [\n"), 0o600))
	s.eventually(time.Minute, "the warning about the file", func() bool {
		out, _ := good.Exec(t.Context(), binaries+"/haven", "status", "-o", "json")
		return strings.Contains(out, string(client.CauseConfigBroken))
	})
	status, _ := good.Exec(t.Context(), binaries+"/haven", "status")
	t.Log(status)

	webBefore, waitsBefore := s.nonce(web), s.nonce(waits)
	s.ok(broken.Pause(t.Context(), "havend")) // Only the boot gate can undo the autostart now.
	s.virsh(broken, "autostart", waits.Name)
	s.ok(s.lab.Each(func(h *lab.Host) error { return h.CutPower(t.Context()) }))
	s.ok(s.lab.Each(func(h *lab.Host) error { return h.PowerOn(t.Context()) }))
	s.elsewhere(2*time.Minute, web, webBefore)
	s.runsAt(web, good, broken)
	for _, g := range []*lab.Guest{web, waits} {
		s.refused(broken, "the agent on this host does not answer", "start", g.Name)
	}
	if list, err := broken.Virsh(t.Context(), "list", "--all", "--autostart", "--name"); err != nil || strings.TrimSpace(list) != "" {
		t.Errorf("the boot gate left autostart on for %q: %v", list, err)
	}

	s.ok(os.WriteFile(file, correct, 0o600))
	s.elsewhere(time.Minute, waits, waitsBefore)
	s.once(2, web, waits)
}
