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
	"github.com/haven-ha/haven/vmrestart/libvirt/vmneeds"
)

// Path is where libvirt finds the hook.
const Path = "/etc/libvirt/hooks/qemu.d/haven"

// ExitRefused is the exit status that refuses a start. After any other failure, packaging/libvirt-hook checks
// the start by itself.
const ExitRefused = 10

// ErrUnchecked means that the hook could not do its work, and leaves the decision to the script.
var ErrUnchecked = errors.New("the start guard cannot check this start")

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
	Announce(haven.VMID) error
	// TakeAnnouncement uses up that record, and returns its age.
	TakeAnnouncement(StartRequest) (age time.Duration, ok bool)
	// TakeOverride uses up a VM's overrides, and reports whether one was valid.
	TakeOverride(haven.VMID) bool
	// HasOverride reports whether a VM has a valid override.
	HasOverride(haven.VMID) bool
	// IsOrdered reports whether the agent has said that it is starting a VM.
	IsOrdered(haven.VMID) bool
	// Identify replaces the identities of disks by those of the files at their paths, if the storage answers.
	Identify(context.Context, []haven.WritableDisk) []haven.WritableDisk
	// MemorySavedAt returns when the memory that libvirt is restoring was saved, or the zero time if that is unknown.
	MemorySavedAt(context.Context, haven.VMID) time.Time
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

// Run handles one operation of libvirt. An error other than ErrUnchecked refuses the start, and is the message
// for its user.
func Run(ctx context.Context, h Host, operation string, xml []byte) error {
	def, err := libvirt.Parse(xml)
	if err != nil {
		return fmt.Errorf("%w: %w", ErrUnchecked, err)
	}
	s := StartRequest{VM: def.ID, Name: def.Name, MemoryMiB: def.MemoryMiB, VCPUs: def.VCPUs, XML: xml}
	var a answer
	switch operation {
	case "migrate":
		err = h.Announce(s.VM)
	case "restore":
		a = checkRestore(ctx, h, s)
	case "prepare":
		a, err = check(ctx, h, s)
	}
	switch {
	case err != nil:
		return fmt.Errorf("%w: %w", ErrUnchecked, err)
	case a.Refusal == "":
		return nil
	case s.VM == libvirt.HookTestVM: // libvirt logs this as an error, where operators read it.
		return fmt.Errorf("no action is needed: %s", a.Refusal)
	case a.Destructive:
		return fmt.Errorf("\nHaven refuses to start %s: %s", s.Name, a.Refusal)
	}
	return fmt.Errorf("\nHaven refuses to start %s: %s\nOnly if you are sure that it runs nowhere else and that this start damages no disk, "+
		"first run on this host: havend --allow-start %s", s.Name, a.Refusal, s.VM)
}

// checkRestore decides whether a protected VM may resume saved memory. libvirt goes on to "prepare", where the
// start itself is checked and an override is used up.
func checkRestore(ctx context.Context, h Host, s StartRequest) answer {
	saved, err := h.Load()
	guarded := err == nil && saved.Mode != config.GuardOff && slices.Contains(saved.Protected, s.VM)
	if !guarded || h.HasOverride(s.VM) || h.Removed() {
		return answer{}
	}
	s.Restore, s.MemorySavedAt = true, h.MemorySavedAt(ctx, s.VM)
	a, err := askAgent(ctx, h, saved.Socket, s)
	if err != nil && saved.Mode == config.GuardEnforce && !h.IsOrdered(s.VM) {
		return refuseWithoutAgent("it is protected", err)
	}
	return a
}

// check decides whether a VM may start. It asks the agent, and falls back on the guard's saved state.
func check(ctx context.Context, h Host, s StartRequest) (answer, error) {
	age, announced := h.TakeAnnouncement(s)
	if announced && age < certainMigrationWindow {
		return answer{}, nil
	}
	saved, damage := h.Load()
	if errors.Is(damage, fs.ErrPermission) {
		return answer{}, damage
	}
	if errors.Is(damage, fs.ErrNotExist) || saved.Mode == config.GuardOff {
		return answer{}, nil
	}
	protected := slices.Contains(saved.Protected, s.VM)
	if libvirt.ManagerOf(s.XML, protected) != "" {
		return answer{}, nil
	}
	s.MayBeIncomingMigration, s.Override = announced && age < possibleMigrationWindow, h.TakeOverride(s.VM)
	if h.Removed() {
		return checkRemoved(h, s, protected || damage != nil), nil
	}
	if damage != nil {
		saved.Socket = h.ConfiguredSocket()
	}
	a, err := askAgent(ctx, h, saved.Socket, s)
	switch {
	case s.Override:
		return answer{}, nil
	case err == nil:
		return a, nil
	case h.IsOrdered(s.VM): // A security policy that blocks the socket must not block failovers.
		return answer{}, nil
	case damage != nil && !h.Autostarts(s.Name):
		return refuseWithoutAgent(fmt.Sprintf("the list of protected VMs cannot be read (%v)", damage), err), nil
	}
	return checkWithoutAgent(ctx, h, saved, s, err), nil
}

// checkWithoutAgent decides on a start from the saved state. noAnswer is the error of the call to the agent.
func checkWithoutAgent(ctx context.Context, h Host, saved GuardState, s StartRequest, noAnswer error) answer {
	risk := "it is protected"
	if !slices.Contains(saved.Protected, s.VM) {
		writes, _ := vmneeds.WritableDisksByName(s.XML) // The definition has been parsed before.
		risk = saved.DiskConflict(s.VM, h.Identify(ctx, writes))
	}
	switch {
	case risk == "":
	case saved.Mode == config.GuardEnforce:
		return refuseWithoutAgent(risk, noAnswer)
	case !s.MayBeIncomingMigration:
		h.RecordUnchecked(Record{VM: s.VM, Reason: "the agent did not answer", At: time.Now()})
	}
	return answer{}
}

func refuseWithoutAgent(risk string, noAnswer error) answer {
	if errors.Is(noAnswer, fs.ErrPermission) {
		return answer{Refusal: risk + ", and the hook is denied access to the agent's socket, so the start cannot be checked. Run: haven doctor"}
	}
	return answer{Refusal: risk + ", and the agent on this host does not answer, so the start cannot be checked. Run: systemctl status havend"}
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
