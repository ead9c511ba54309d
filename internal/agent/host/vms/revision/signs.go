package revision

import (
	"cmp"
	"context"
	"fmt"
	"path"
	"slices"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/api/peer"
	"github.com/haven-ha/haven/internal/plain"
	"github.com/haven-ha/haven/internal/sys/patience"
	"github.com/haven-ha/haven/vmrestart"
	"github.com/haven-ha/haven/vmrestart/libvirt"
)

// blockCopies describes a VM's running block copies for the ledger.
func blockCopies(mirrors []libvirt.Mirror, drives []libvirt.Drive) (copies []haven.BlockCopy) {
	for _, m := range mirrors {
		c := haven.BlockCopy{From: driveOf(drives, m.Target), To: m.To.Path}
		if m.To == libvirt.FileLayer(m.To.Path, m.To.Format) {
			c.Format = m.To.Format
		}
		copies = append(copies, c)
	}
	return copies
}

// withCopies returns a definition as it is after its block copies have pivoted. It leaves out copies to anything
// but a file.
func withCopies(xml []byte, copies []haven.BlockCopy) []byte {
	drives, _ := libvirt.Drives(xml) // It has been parsed before.
	for _, c := range copies {
		if c.Format == "" || driveOf(drives, c.From.Target) != c.From {
			continue
		}
		if pivoted, err := libvirt.WithTopLayer(xml, c.From.Target, libvirt.FileLayer(c.To, c.Format)); err == nil {
			xml = pivoted
		}
	}
	return xml
}

// suspectedSwitch describes the first sign that a VM has left an image of this definition, or returns "". A sign about
// an image that the definition no longer writes to does not count.
func (h Host) suspectedSwitch(ctx context.Context, xml []byte, signs peer.SwitchSigns) (string, error) {
	if signs.IsZero() {
		return "", nil
	}
	drives, err := libvirt.Drives(xml)
	if err != nil {
		return "", fmt.Errorf("read definition: %w", err)
	}
	for _, c := range signs.Copies {
		if driveOf(drives, c.From.Target) == c.From {
			return fmt.Sprintf("a block copy of drive %s to %s was running on %s", c.From.Target, cmp.Or(c.To, "a network disk"), signs.Host), nil
		}
	}
	ctx, cancel := patience.WithTimeout(ctx, checkTimeout)
	defer cancel()
	for _, d := range drives {
		image, err := h.pathOf(ctx, d.Layers[0])
		if err != nil {
			return "", fmt.Errorf("find the image of drive %s: %w", d.Target, err)
		}
		if d.Writable && slices.Contains(signs.Unlocked, path.Clean(image)) {
			return fmt.Sprintf("QEMU on %s had given up its write lock on %s, as after a snapshot or a block copy", signs.Host, image), nil
		}
	}
	if signs.Copying {
		return fmt.Sprintf("a block copy was running on %s", signs.Host), nil
	}
	return "", nil
}

// checkSigns returns an error that wraps [vmrestart.ErrSuperseded] if a sign applies to the definition of an order.
func (h Host) checkSigns(ctx context.Context, o haven.Order, xml []byte, signs peer.SwitchSigns) error {
	why, err := h.suspectedSwitch(ctx, xml, signs)
	if why == "" {
		return err
	}
	define := fmt.Sprintf("define it with the new image on %s", h.ID)
	pivoted := withCopies(xml, signs.Copies)
	if file, err := h.Hypervisor.SaveDefinition(pivoted); err == nil {
		define = fmt.Sprintf("run 'virsh define %s' on %s", plain.ShellQuote(file), h.ID)
		if diskSum(pivoted) == diskSum(xml) {
			define = fmt.Sprintf("put the new image into %s, %s", plain.ShellQuote(file), define)
		}
	}
	retry := "haven vm retry " + plain.ShellQuote(o.Name)
	return fmt.Errorf("%w: %s. Bring %s back, which knows the right image. Or, if the VM had switched, %s and then '%s --definition-from %s'. If it had not, run '%[5]s --accept-old-disks'",
		vmrestart.ErrSuperseded, why, signs.Host, define, retry, h.ID)
}
