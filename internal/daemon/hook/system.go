package hook

import (
	"context"
	"net"
	"os"
	"path/filepath"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/config"
	"github.com/haven-ha/haven/internal/daemon/service"
	"github.com/haven-ha/haven/internal/netx"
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
	// Script is where packaging/libvirt-hook is installed. ScriptList and PassDir are its own files.
	Script     string
	ScriptList string
	PassDir    string
	// LibvirtPID is the process that has called the hook, or 0. Only Run needs it.
	LibvirtPID int
	// HasLeftoverDefinition reports whether this host, after its removal, has the definition of a VM that stayed
	// in the cluster. Only Run needs it.
	HasLeftoverDefinition func(haven.VMID) bool
}

// System returns the hook of a real host.
func System(configFile, dataDir string) Hook {
	return Hook{
		DataDir: dataDir, ConfigFile: configFile, RunDir: "/run/haven-hook", DefinitionsDir: "/etc/libvirt/qemu",
		Script: Path, ScriptList: "/etc/libvirt/hooks/haven-protected", PassDir: "/run/libvirt/haven",
	}
}

// Run is [Run] with the files and the socket of this machine.
func (h Hook) Run(ctx context.Context, operation string, xml []byte) error {
	return Run(ctx, realHost{h}, operation, xml)
}

// realHost implements Host with the paths of a Hook.
type realHost struct{ Hook }

func (h realHost) ConfiguredSocket() string {
	cfg, err := config.LoadLocal(h.ConfigFile)
	if err != nil {
		cfg = config.Default(config.ProfileNormal)
	}
	return SocketOf(cfg)
}

func (realHost) Dial(ctx context.Context, socket string) (net.Conn, error) {
	return netx.Real{}.DialContext(ctx, "unix", socket)
}

func (h realHost) Announce(id haven.VMID) error {
	if err := os.MkdirAll(h.RunDir, 0o700); err != nil {
		return err
	}
	return os.WriteFile(filepath.Join(h.RunDir, string(id)), nil, 0o600)
}

// TakeAnnouncement ignores the announcement of an offline migration, which starts nothing and ends by storing
// the definition.
func (h realHost) TakeAnnouncement(s StartRequest) (age time.Duration, ok bool) {
	path := filepath.Join(h.RunDir, string(s.VM))
	mark, err := os.Stat(path)
	if pass, noPass := os.Stat(h.passPath(migrationPass, s.VM)); noPass == nil && (err != nil || pass.ModTime().After(mark.ModTime())) {
		mark, err = pass, nil
	}
	if err != nil {
		return 0, false
	}
	_ = os.Remove(path)
	def, err := os.Stat(filepath.Join(h.DefinitionsDir, s.Name+".xml"))
	offline := err == nil && !def.ModTime().Before(mark.ModTime()) && !def.ModTime().After(time.Now())
	return time.Since(mark.ModTime()).Abs(), !offline
}

func (h realHost) HasOverride(id haven.VMID) bool {
	return DirIn(h.DataDir).hasOverride(id) || Dir(h.RunDir).hasOverride(id)
}

func (h realHost) TakeOverride(id haven.VMID) bool {
	inData, inRun := DirIn(h.DataDir).takeOverride(id), Dir(h.RunDir).takeOverride(id)
	return inData || inRun
}

func (h realHost) RecordUnchecked(r Record) {
	_ = DirIn(h.DataDir).write(recordPrefix+string(r.VM)+".json", r) // The start goes ahead in any case.
}

func (h realHost) Autostarts(name string) bool {
	_, err := os.Lstat(filepath.Join(h.DefinitionsDir, "autostart", name+".xml"))
	return err == nil
}

func (h realHost) Removed() bool { return service.CheckMember(h.DataDir) != nil }

func (h realHost) HasLeftover(id haven.VMID) bool { return h.HasLeftoverDefinition(id) }
