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

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/config"
	"github.com/haven-ha/haven/internal/daemon/service"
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

// Hook is the libvirt hook, configured with the paths that it uses.
type Hook struct {
	DataDir string
	// ConfigFile has a copy of the guard's state beside it. It may be empty.
	ConfigFile string
	// RunDir has a file for each announced migration, and the overrides that DataDir could not take.
	RunDir string
	// DefinitionsDir is where libvirt stores persistent definitions.
	DefinitionsDir string
	// HasLeftoverDefinition reports whether this host, after its removal, has the definition of a VM that stayed
	// in the cluster. Only Run needs it.
	HasLeftoverDefinition func(haven.VMID) bool
}

// System returns the hook of a real host.
func System(configFile, dataDir string) Hook {
	return Hook{DataDir: dataDir, ConfigFile: configFile, RunDir: "/run/haven-hook", DefinitionsDir: "/etc/libvirt/qemu"}
}

// Run handles one operation of libvirt. An error refuses the start, and is the message for its user.
func (h Hook) Run(ctx context.Context, operation string, xml []byte) error {
	def, err := libvirt.Parse(xml)
	if err != nil {
		return nil // Haven cannot protect such a VM either.
	}
	s := StartRequest{VM: def.ID, Name: def.Name, MemoryMiB: def.MemoryMiB, VCPUs: def.VCPUs, XML: xml}
	switch operation {
	case "migrate":
		if os.MkdirAll(h.RunDir, 0o700) == nil {
			_ = os.WriteFile(filepath.Join(h.RunDir, string(s.VM)), nil, 0o600) // A host whose /run is full starts no QEMU anyway.
		}
	case "prepare":
		switch a := h.check(ctx, s); {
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
func (h Hook) check(ctx context.Context, s StartRequest) answer {
	age, announced := h.takeAnnouncement(s)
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
	s.MayBeIncomingMigration, s.Override = announced && age < possibleMigrationWindow, h.takeOverride(s.VM)
	if service.CheckMember(h.DataDir) != nil {
		return h.checkRemoved(s, protected || damage != nil)
	}
	if damage != nil {
		saved.Socket = h.configuredSocket()
	}
	a, err := askAgent(ctx, saved.Socket, s)
	switch {
	case s.Override:
	case err == nil:
		return a
	case s.MayBeIncomingMigration:
	case damage != nil && !errors.Is(err, fs.ErrPermission) && !h.autostarts(s):
		return answer{Refusal: fmt.Sprintf("the list of protected VMs cannot be read (%v), and the agent on this host does not answer, "+
			"so it may be running elsewhere. Run: systemctl status havend", damage)}
	case !protected:
	case saved.RefusesUncheckedStart(s.VM) && !errors.Is(err, fs.ErrPermission): // A security policy that blocks the socket must not block failovers.
		return answer{Refusal: "it is protected, and the agent on this host does not answer, so it may be running elsewhere. Run: systemctl status havend"}
	default:
		_ = DirIn(h.DataDir).write(recordPrefix+string(s.VM)+".json", Record{VM: s.VM, Reason: "the agent did not answer", At: time.Now()})
	}
	return answer{}
}

// checkRemoved decides on a start on a host that was removed. It refuses in the mode "warn" too, because
// the cluster no longer sees this host, and would raise no alarm.
func (h Hook) checkRemoved(s StartRequest, mayBeProtected bool) answer {
	if s.Override || s.MayBeIncomingMigration || !mayBeProtected || !h.HasLeftoverDefinition(s.VM) {
		return answer{}
	}
	name := plain.ShellQuote(s.Name)
	return answer{Refusal: fmt.Sprintf("this host was removed from its cluster, which may be running the VM on another host. Check there with 'haven vms %s'. "+
		"If the cluster has it, remove the definition here with 'virsh undefine --keep-nvram %[1]s'", name)}
}

// autostarts reports whether libvirt starts a VM at boot. Haven turns that off for protected VMs, so
// such a VM must start even if their list is lost (P12).
func (h Hook) autostarts(s StartRequest) bool {
	_, err := os.Lstat(filepath.Join(h.DefinitionsDir, "autostart", s.Name+".xml"))
	return err == nil
}

// configuredSocket returns the agent's socket according to the configuration file, or the default.
func (h Hook) configuredSocket() string {
	cfg, err := config.LoadLocal(h.ConfigFile)
	if err != nil {
		cfg = config.Default(config.ProfileNormal)
	}
	return SocketOf(cfg)
}

// takeAnnouncement uses up the announcement of a VM's migration, and returns its age. An offline
// migration is announced too, but starts nothing and ends by storing the definition.
func (h Hook) takeAnnouncement(s StartRequest) (age time.Duration, ok bool) {
	path := filepath.Join(h.RunDir, string(s.VM))
	mark, err := os.Stat(path)
	if err != nil {
		return 0, false
	}
	_ = os.Remove(path)
	def, err := os.Stat(filepath.Join(h.DefinitionsDir, s.Name+".xml"))
	offline := err == nil && !def.ModTime().Before(mark.ModTime()) && !def.ModTime().After(time.Now())
	return time.Since(mark.ModTime()).Abs(), !offline
}
