package revision

import (
	"context"
	"fmt"
	"slices"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/api/peer"
	"github.com/haven-ha/haven/internal/plain"
	"github.com/haven-ha/haven/vmrestart/libvirt"
)

// overrideAdvice is advice in a refusal. The hook prints the command that overrides the refusal after it.
const overrideAdvice = "If you chose these disks on purpose, allow the start as shown below"

// CheckHandStart returns an error, with advice, if a user is starting a VM from a definition that names outdated
// disks. last is the master's record of the VM's most recent run, and last.Disks the checksum of its disks then.
// start is the shell command that starts the VM once its definition is corrected.
// CheckHandStart does not ask libvirt about domains, because libvirt is waiting for the result.
func (h Host) CheckHandStart(ctx context.Context, xml []byte, last peer.LastRun, start string, lookUp peer.ImageLookup) error {
	own := diskSum(xml)
	current := own == last.Disks || last.SameDisks
	edited := last.OwnDefinitionCounts && !current && own != last.Abandoned
	if last.Disks == 0 || edited || (current && last.Confirmed) {
		return nil
	}
	known := xml
	if !current {
		recorded, err := last.Definition.Unpack()
		if err != nil {
			return fmt.Errorf("its definition here is outdated, and Haven cannot read the current one: %w. Start it on %s", err, last.Host)
		}
		if known = h.rebuildToMatchSum(ctx, recorded, last.Disks); diskSum(known) != last.Disks {
			return unknownDisksError(last)
		}
	}
	found, _, err := h.unexplainedImages(ctx, known, peer.DiskCheck{Unused: last.Unused}, lookUp)
	if err != nil && !last.Confirmed {
		return fmt.Errorf("it last ran on %s, and Haven cannot check here whether it switched to other disks: %w. Check this host's storage, and try again", last.Host, err)
	}
	if last.Confirmed { // Newer backing files are harmless here: a finished block commit would show in the definition.
		found = slices.DeleteFunc(found, func(n newerImage) bool { return n.backing })
	}
	newer, _ := withImages(known, found) // Without a result, the advice names no file.
	switch {
	case diskSum(newer) == own:
		return h.checkHandStartSigns(ctx, newer, last)
	case len(found) > 0 && !last.Confirmed:
		return fmt.Errorf("its definition here may be outdated: %s. %s. If the VM had switched to %s, %s",
			found[0], overrideAdvice, found[0].Path, h.redefineAdvice(newer, start))
	}
	return fmt.Errorf("its definition here is outdated: %s. %s. To start it with its current disks, %s",
		difference(xml, known, last.Host), overrideAdvice, h.redefineAdvice(known, start))
}

// unknownDisksError refuses the start of a VM whose last disks are known only by their checksum.
func unknownDisksError(last peer.LastRun) error {
	if last.OwnDefinitionCounts {
		return fmt.Errorf("it last ran with other disks than its definition has, as after a change with --live. "+
			"Correct them with 'virsh edit'. %s", overrideAdvice)
	}
	return fmt.Errorf("its disks have changed on %s, and its definition here has other ones. "+
		"Start it there, or copy its definition from there. %s", last.Host, overrideAdvice)
}

// redefineAdvice saves a definition, and returns the advice to start the VM from it.
func (h Host) redefineAdvice(xml []byte, start string) string {
	if persistent, err := libvirt.Persistent(xml); err == nil && diskSum(persistent) == diskSum(xml) {
		xml = persistent // It lacks what was only for the last boot, such as an installation medium.
	}
	file, err := h.Hypervisor.SaveDefinition(xml)
	if err != nil {
		h.Log.Warn("cannot save the current definition of a VM whose start was refused", "error", err)
		return "correct them with 'virsh edit', and run: " + start
	}
	return fmt.Sprintf("run: virsh define %s && %s", plain.ShellQuote(file), start)
}

// difference describes the first writable drive in which a definition differs from the current one.
func difference(xml, current []byte, host haven.HostID) string {
	here, _ := libvirt.Drives(xml) // Both have been parsed before.
	there, _ := libvirt.Drives(current)
	for _, d := range slices.Concat(there, here) {
		if a, b := writtenImage(here, d.Target), writtenImage(there, d.Target); a != b {
			return fmt.Sprintf("drive %s has %s, but the VM last had %s on %s", d.Target, a, b, host)
		}
	}
	return fmt.Sprintf("the VM last had other disks on %s", host)
}

// writtenImage names the image to which a drive writes. It leaves out the address of a network disk,
// which may hold a secret.
func writtenImage(drives []libvirt.Drive, target string) string {
	i := slices.IndexFunc(drives, func(d libvirt.Drive) bool { return d.Target == target && d.Writable })
	if i < 0 {
		return "no writable image"
	}
	switch top := drives[i].Layers[0]; {
	case top.Path != "":
		return top.Path
	case top.Volume.Name != "":
		return "the volume " + top.Volume.Pool + "/" + top.Volume.Name
	}
	return "a network disk"
}

// abandonedSum returns the checksum of a persistent definition's disks if the running VM has another image in place
// of one of them, and otherwise 0. Disks that were only attached or only detached do not count. stored is nil for a
// transient VM.
func abandonedSum(stored, running []byte) haven.DiskSum {
	current, err := libvirt.Persistent(running)
	if stored == nil || err != nil || diskSum(current) == diskSum(stored) {
		return 0
	}
	return diskSum(stored)
}

// checkHandStartSigns returns an error if a user is starting a VM from an image that it may have left.
func (h Host) checkHandStartSigns(ctx context.Context, xml []byte, last peer.LastRun) error {
	if last.Confirmed {
		return nil
	}
	why, err := h.suspectedSwitch(ctx, xml, last.Signs)
	if why == "" {
		return err
	}
	return fmt.Errorf("its definition here may be outdated: %s. Bring %s back, which knows the right image. %s", why, last.Signs.Host, overrideAdvice)
}
