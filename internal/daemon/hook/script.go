package hook

import (
	"errors"
	"fmt"
	"html"
	"io/fs"
	"maps"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/config"
	"github.com/haven-ha/haven/internal/sys/atomicfile"
	"github.com/haven-ha/haven/internal/sys/diskid"
)

// If havend fails, hangs or is denied its files, packaging/libvirt-hook decides by itself. It refuses a
// definition that contains a line of its list, unless there is a pass for the VM. This file writes both.

// Prefixes of the passes. The VM's UUID follows.
const (
	orderedPass  = "ordered-"
	overridePass = "override-"
	// The script writes this one itself, if havend fails at "migrate". It removes it after "prepare".
	migrationPass = "migration-"
)

// SaveScriptList replaces the script's list. There is none unless the guard is enforced and the script is installed.
func (h Hook) SaveScriptList(s GuardState) error {
	_, err := os.Stat(h.Script)
	if err == nil && s.Mode == config.GuardEnforce {
		return atomicfile.Write(h.ScriptList, []byte(strings.Join(s.scriptLines(), "")))
	}
	if !h.HasScriptList() {
		return nil
	}
	return os.Remove(h.ScriptList)
}

// HasScriptList reports whether the script's list exists.
func (h Hook) HasScriptList() bool {
	_, err := os.Stat(h.ScriptList)
	return err == nil
}

// unknownOwner is the key in GuardState.Disks for the disks of the script's list, which does not say whose they are.
// The master's next list replaces them.
const unknownOwner haven.VMID = "unknown"

// loadScriptList returns a state with the protected VMs and the disks of the script's list.
func (h Hook) loadScriptList() (GuardState, error) {
	list, err := os.ReadFile(h.ScriptList)
	if err != nil {
		return GuardState{}, err
	}
	s := GuardState{Socket: realHost{h}.ConfiguredSocket(), Mode: config.GuardEnforce}
	var disks []haven.WritableDisk
	for line := range strings.Lines(string(list)) {
		if id, ok := strings.CutPrefix(line, "<uuid>"); ok {
			s.Protected = append(s.Protected, haven.VMID(strings.TrimSuffix(id, "</uuid>\n")))
		} else if name := diskInScriptLine(line); name != "" {
			disks = append(disks, haven.WritableDisk{Name: name, ID: diskid.Remote(name)})
		}
	}
	s.Disks = map[haven.VMID]haven.VMDisks{unknownOwner: {Writes: disks}}
	return s, nil
}

// diskInScriptLine returns the name of the disk in one of scriptLines, or "".
func diskInScriptLine(line string) string {
	parts := strings.Split(line, "'") // A quote in a name is escaped.
	switch {
	case len(parts) == 3 && parts[0] == "=":
		return html.UnescapeString(parts[1])
	case len(parts) == 5 && parts[0] == "protocol=":
		return parts[1] + ":" + html.UnescapeString(parts[3])
	}
	return ""
}

// scriptLines returns the text by which libvirt's XML names each protected VM and each of its disks.
func (s GuardState) scriptLines() []string {
	escape := strings.NewReplacer("&", "&amp;", "<", "&lt;", ">", "&gt;", "'", "&apos;", `"`, "&quot;").Replace
	lines := map[string]bool{}
	for _, id := range s.Protected {
		lines[fmt.Sprintf("<uuid>%s</uuid>\n", id)] = true
	}
	for _, vm := range s.Disks {
		for _, disk := range slices.Concat(vm.Writes, vm.Backing) {
			reachable := vm.Host == s.Host || diskid.Shared(disk.ID)
			if !reachable || disk.Shareable || strings.Contains(disk.Name, "\n") {
				continue
			}
			if path.IsAbs(disk.Name) {
				lines[fmt.Sprintf("='%s'\n", escape(disk.Name))] = true
			} else if protocol, name, _ := strings.Cut(disk.Name, ":"); name != "" {
				lines[fmt.Sprintf("protocol='%s' name='%s'\n", protocol, escape(name))] = true
			}
		}
	}
	return slices.Sorted(maps.Keys(lines))
}

// AllowOrderedStart lets a start by the agent pass although the hook cannot reach the agent. The pass ends with
// EndOrderedStart, or after OverrideLifetime.
func (h Hook) AllowOrderedStart(id haven.VMID) error { return h.writePass(orderedPass, id) }

// EndOrderedStart removes the pass of AllowOrderedStart.
func (h Hook) EndOrderedStart(id haven.VMID) error {
	if err := os.Remove(h.passPath(orderedPass, id)); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

func (h Hook) passPath(prefix string, id haven.VMID) string {
	return filepath.Join(h.PassDir, prefix+string(id))
}

// writePass does nothing on a host without the script.
func (h Hook) writePass(prefix string, id haven.VMID) error {
	if _, err := os.Stat(h.Script); errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err := os.MkdirAll(h.PassDir, 0o755); err != nil {
		return err
	}
	return os.WriteFile(h.passPath(prefix, id), nil, 0o600)
}

func (h realHost) IsOrdered(id haven.VMID) bool {
	pass, err := os.Stat(h.passPath(orderedPass, id))
	return err == nil && time.Since(pass.ModTime()).Abs() < OverrideLifetime
}

// HasMigrationPass reports whether the script has announced a migration of a VM in havend's place.
func (h Hook) HasMigrationPass(id haven.VMID) bool {
	_, err := os.Stat(h.passPath(migrationPass, id))
	return err == nil
}
