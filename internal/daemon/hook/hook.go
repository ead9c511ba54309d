// Package hook is the part of the start guard that libvirt runs, through packaging/libvirt-hook,
// and the socket and files that it shares with the agent. It never calls libvirt, which is waiting for it.
package hook

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/haven-ha/haven/internal/config"
	"github.com/haven-ha/haven/internal/daemon/service"
	"github.com/haven-ha/haven/vmrestart/libvirt"
)

// Path is where libvirt finds the hook.
const Path = "/etc/libvirt/hooks/qemu.d/haven"

// ExitRefused is the only exit status for which packaging/libvirt-hook refuses a start.
const ExitRefused = 10

// An incoming migration calls "migrate", and then "prepare" like any start. One that fails between
// the two calls nothing more.
const (
	incomingFor      = 2 * time.Second
	maybeIncomingFor = time.Minute
)

// Hook has the places that the hook uses.
type Hook struct {
	DataDir string
	// RunDir has a file for each announced migration.
	RunDir string
	// Definitions is where libvirt stores persistent definitions.
	Definitions string
}

// System returns the hook of a real host.
func System(dataDir string) Hook {
	return Hook{DataDir: dataDir, RunDir: "/run/haven-hook", Definitions: "/etc/libvirt/qemu"}
}

// Run handles one operation of libvirt. An error refuses the start, and is the message for its user.
func (h Hook) Run(ctx context.Context, operation string, xml []byte) error {
	def, err := libvirt.Parse(xml)
	if err != nil {
		return nil // Haven cannot protect such a VM either.
	}
	s := Start{VM: def.ID, Name: def.Name, MemoryMiB: def.MemoryMiB, VCPUs: def.VCPUs, XML: xml}
	switch operation {
	case "migrate":
		if os.MkdirAll(h.RunDir, 0o700) == nil {
			_ = os.WriteFile(filepath.Join(h.RunDir, string(s.VM)), nil, 0o600) // A host whose /run is full starts no QEMU anyway.
		}
	case "prepare":
		switch refusal := h.check(ctx, s); {
		case refusal == "":
		case s.VM == libvirt.HookTestVM: // libvirt logs this as an error, where operators read it.
			return fmt.Errorf("no action is needed: %s", refusal)
		default:
			return fmt.Errorf("\nHaven refuses to start %s: %s\nTo start it anyway, at your own risk, first run on this host: havend --allow-start %s", s.Name, refusal, s.VM)
		}
	}
	return nil
}

// check returns why a start is refused, or "".
func (h Hook) check(ctx context.Context, s Start) string {
	age, announced := h.takeAnnouncement(s)
	if announced && age < incomingFor {
		return ""
	}
	dir := DirIn(h.DataDir)
	saved, err := dir.Load()
	if err != nil || saved.Mode == config.GuardOff || service.CheckMember(h.DataDir) != nil {
		return ""
	}
	protected := slices.Contains(saved.Protected, s.VM)
	if libvirt.ManagerOf(s.XML, protected) != "" {
		return ""
	}
	s.MaybeIncoming, s.Override = announced && age < maybeIncomingFor, dir.takeOverride(s.VM)
	a, err := ask(ctx, saved.Socket, s)
	switch {
	case s.Override:
	case err == nil:
		return a.Refusal
	case !protected || s.MaybeIncoming:
	case saved.Refuses(s.VM) && !errors.Is(err, fs.ErrPermission): // A security policy that blocks the socket must not block failovers.
		return "it is protected, and the agent on this host does not answer, so it may be running elsewhere. Run: systemctl status havend"
	default:
		_ = dir.write(recordPrefix+string(s.VM)+".json", Record{VM: s.VM, Reason: "the agent did not answer", At: time.Now()})
	}
	return ""
}

// takeAnnouncement uses up the announcement of a VM's migration, and returns its age. An offline
// migration is announced too, but starts nothing and ends by storing the definition.
func (h Hook) takeAnnouncement(s Start) (age time.Duration, ok bool) {
	path := filepath.Join(h.RunDir, string(s.VM))
	mark, err := os.Stat(path)
	if err != nil {
		return 0, false
	}
	_ = os.Remove(path)
	def, err := os.Stat(filepath.Join(h.Definitions, s.Name+".xml"))
	offline := err == nil && !def.ModTime().Before(mark.ModTime()) && !def.ModTime().After(time.Now())
	return time.Since(mark.ModTime()).Abs(), !offline
}
