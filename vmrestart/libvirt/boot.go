package libvirt

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/sys/atomicfile"
)

// BootFiles are the files that make libvirt start VMs automatically at boot. They are the same for
// libvirtd and virtqemud.
type BootFiles struct {
	// Autostart is the directory with a link to the definition of each VM that libvirt
	// starts by itself.
	Autostart string
	// Guests is the list of VMs that ran when the host was shut down. With
	// ON_BOOT=start, libvirt-guests starts them.
	Guests string
}

// SystemBootFiles returns the standard paths.
func SystemBootFiles() BootFiles {
	return BootFiles{Autostart: "/etc/libvirt/qemu/autostart", Guests: "/var/lib/libvirt/libvirt-guests"}
}

// Autostarted returns the VMs that libvirt will autostart, with their links. If some links cannot be
// read, it returns an error together with the remaining VMs.
func (f BootFiles) Autostarted() (map[haven.VMID][]string, error) {
	entries, err := os.ReadDir(f.Autostart)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	errs := []error{err}
	links := map[haven.VMID][]string{}
	for _, e := range entries {
		path := filepath.Join(f.Autostart, e.Name())
		xml, err := os.ReadFile(path)
		if errors.Is(err, fs.ErrNotExist) {
			continue // libvirt ignores a dangling link
		}
		p, parseErr := Parse(xml)
		if err := errors.Join(err, parseErr); err != nil {
			errs = append(errs, fmt.Errorf("read %s: %w", path, err))
			continue
		}
		links[p.ID] = append(links[p.ID], path)
	}
	return links, errors.Join(errs...)
}

// HoldBack removes autostart links, and leaves the definitions alone. It must be called before libvirt starts.
func (f BootFiles) HoldBack(links []string) error {
	var errs []error
	for _, path := range links {
		if err := os.Remove(path); err != nil && !errors.Is(err, fs.ErrNotExist) {
			errs = append(errs, err)
		}
	}
	return errors.Join(append(errs, atomicfile.SyncDir(f.Autostart))...)
}

// TakeOffGuests removes the held VMs from the list that libvirt-guests restarts, and returns those
// that it removed.
func (f BootFiles) TakeOffGuests(held func(haven.VMID) bool) ([]haven.VMID, error) {
	data, err := os.ReadFile(f.Guests)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, fmt.Errorf("read what ran at the shutdown: %w", err)
	}
	var taken []haven.VMID
	var left strings.Builder
	for line := range strings.Lines(string(data)) {
		// Each line has a libvirt URI, followed by the UUIDs of its VMs.
		words := slices.DeleteFunc(strings.Fields(line), func(word string) bool {
			id, err := haven.ParseVMID(word)
			off := err == nil && held(id)
			if off {
				taken = append(taken, id)
			}
			return off
		})
		if len(words) > 1 {
			left.WriteString(strings.Join(words, " ") + "\n")
		}
	}
	if len(taken) == 0 {
		return nil, nil
	}
	if err := replace(f.Guests, left.String()); err != nil {
		return nil, fmt.Errorf("change what is started after the shutdown: %w", err)
	}
	return taken, nil
}

// replace replaces a file's content, or removes the file if text is empty.
func replace(path, text string) error {
	if text == "" {
		return os.Remove(path)
	}
	return atomicfile.WriteWith(path, []byte(text), atomicfile.Options{TempSuffix: ".haven", Sync: atomicfile.SyncNothing})
}
