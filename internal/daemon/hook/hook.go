// Package hook is the part of the start guard that libvirt runs, through packaging/libvirt-hook,
// and the socket and files that it shares with the agent. It never calls libvirt, which is waiting for it.
package hook

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"slices"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/config"
	"github.com/haven-ha/haven/internal/plain"
	"github.com/haven-ha/haven/vmrestart/libvirt"
)

// Path is where libvirt finds the hook.
const Path = "/etc/libvirt/hooks/qemu.d/haven"

// ExitRefused is the only exit status for which packaging/libvirt-hook refuses a start.
const ExitRefused = 10

// For an incoming migration, libvirt calls the hook with "migrate", which announces it, and then with
// "prepare", as for any start. If the migration fails in between, there is no further call. The age of
// the announcement therefore decides whether a "prepare" is, or only may be, part of a migration.
const (
	certainMigrationWindow  = 2 * time.Second
	possibleMigrationWindow = time.Minute
)

// Host is the hook's access to the machine on which it runs. [Hook.Run] supplies that of a real one.
type Host interface {
	// Load returns what the agent saved last. The error is fs.ErrNotExist only if it has saved nothing.
	Load() (GuardState, error)
	// ConfiguredSocket returns the agent's socket, for when Load fails.
	ConfiguredSocket() string
	// Dial connects to the agent.
	Dial(ctx context.Context, socket string) (net.Conn, error)
	// Announce records that a VM is about to arrive by migration.
	Announce(haven.VMID)
	// TakeAnnouncement uses up that record, and returns its age.
	TakeAnnouncement(StartRequest) (age time.Duration, ok bool)
	// TakeOverride uses up a VM's overrides, and reports whether one was valid.
	TakeOverride(haven.VMID) bool
	// RecordUnchecked leaves the record of a start that could not be checked for the agent, if it can.
	RecordUnchecked(Record)
	// Autostarts reports whether libvirt starts a VM at boot. Haven turns that off for protected VMs, so
	// such a VM must start even if their list is lost (P12).
	Autostarts(name string) bool
	// Removed reports whether the host was removed from its cluster.
	Removed() bool
	// HasLeftover reports whether a removed host has the definition of a VM that stayed in the cluster.
	HasLeftover(haven.VMID) bool
}

// Run handles one operation of libvirt. An error refuses the start, and is the message for its user.
func Run(ctx context.Context, h Host, operation string, xml []byte) error {
	def, err := libvirt.Parse(xml)
	if err != nil {
		return nil // Haven cannot protect such a VM either.
	}
	s := StartRequest{VM: def.ID, Name: def.Name, MemoryMiB: def.MemoryMiB, VCPUs: def.VCPUs, XML: xml}
	switch operation {
	case "migrate":
		h.Announce(s.VM)
	case "prepare":
		switch a := check(ctx, h, s); {
		case a.Refusal == "":
		case s.VM == libvirt.HookTestVM: // libvirt logs this as an error, where operators read it.
			return fmt.Errorf("no action is needed: %s", a.Refusal)
		case a.Destructive:
			return fmt.Errorf("\nHaven refuses to start %s: %s", s.Name, a.Refusal)
		default:
			return fmt.Errorf("\nHaven refuses to start %s: %s\nOnly if you are sure that it runs nowhere else and that this start damages no disk, "+
				"first run on this host: havend --allow-start %s", s.Name, a.Refusal, s.VM)
		}
	}
	return nil
}

// check decides whether a VM may start. It asks the agent, and falls back on the guard's saved state.
func check(ctx context.Context, h Host, s StartRequest) answer {
	age, announced := h.TakeAnnouncement(s)
	if announced && age < certainMigrationWindow {
		return answer{}
	}
	saved, damage := h.Load()
	// Haven is not set up, or a security policy keeps the hook from both the agent and the override.
	unguarded := errors.Is(damage, fs.ErrNotExist) || errors.Is(damage, fs.ErrPermission)
	if unguarded || saved.Mode == config.GuardOff {
		return answer{}
	}
	protected := slices.Contains(saved.Protected, s.VM)
	if libvirt.ManagerOf(s.XML, protected) != "" {
		return answer{}
	}
	s.MayBeIncomingMigration, s.Override = announced && age < possibleMigrationWindow, h.TakeOverride(s.VM)
	if h.Removed() {
		return checkRemoved(h, s, protected || damage != nil)
	}
	if damage != nil {
		saved.Socket = h.ConfiguredSocket()
	}
	a, err := askAgent(ctx, h, saved.Socket, s)
	switch {
	case s.Override:
	case err == nil:
		return a
	case s.MayBeIncomingMigration:
	case damage != nil && !errors.Is(err, fs.ErrPermission) && !h.Autostarts(s.Name):
		return answer{Refusal: fmt.Sprintf("the list of protected VMs cannot be read (%v), and the agent on this host does not answer, "+
			"so it may be running elsewhere. Run: systemctl status havend", damage)}
	case !protected:
	case saved.RefusesUncheckedStart(s.VM) && !errors.Is(err, fs.ErrPermission): // A security policy that blocks the socket must not block failovers.
		return answer{Refusal: "it is protected, and the agent on this host does not answer, so it may be running elsewhere. Run: systemctl status havend"}
	default:
		h.RecordUnchecked(Record{VM: s.VM, Reason: "the agent did not answer", At: time.Now()})
	}
	return answer{}
}

// checkRemoved decides on a start on a host that was removed. It refuses in the mode "warn" too, because
// the cluster no longer sees this host, and would raise no alarm.
func checkRemoved(h Host, s StartRequest, mayBeProtected bool) answer {
	if s.Override || s.MayBeIncomingMigration || !mayBeProtected || !h.HasLeftover(s.VM) {
		return answer{}
	}
	name := plain.ShellQuote(s.Name)
	return answer{Refusal: fmt.Sprintf("this host was removed from its cluster, which may be running the VM on another host. Check there with 'haven vms %s'. "+
		"If the cluster has it, remove the definition here with 'virsh undefine --keep-nvram %[1]s'", name)}
}
