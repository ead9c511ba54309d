package libvirt

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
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
	// Root is the directory with the script and the settings of libvirt-guests, in usr and etc.
	Root string
}

// SystemBootFiles returns the standard paths.
func SystemBootFiles() BootFiles {
	return BootFiles{Autostart: "/etc/libvirt/qemu/autostart", Guests: "/var/lib/libvirt/libvirt-guests", Root: "/"}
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

// GuestsToStart returns the VMs that libvirt-guests will start.
func (f BootFiles) GuestsToStart() (ids []haven.VMID, err error) {
	readText := func(name string) string {
		data, _ := os.ReadFile(filepath.Join(f.Root, name)) // A missing file sets nothing.
		return string(data)
	}
	if GuestsSetting(readText, "ON_BOOT") != "start" {
		return nil, nil
	}
	data, err := os.ReadFile(f.Guests)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("read what ran at the shutdown: %w", err)
	}
	for word := range strings.FieldsSeq(string(data)) {
		if id, err := haven.ParseVMID(word); err == nil {
			ids = append(ids, id)
		}
	}
	return ids, nil
}

// GuestsSetting returns a setting of libvirt-guests, such as ON_BOOT. The default is in its script, and differs between
// distributions. readText returns the content of a file below the root directory, or "".
func GuestsSetting(readText func(name string) string, name string) (value string) {
	assignment := regexp.MustCompile(`(?m)^[ \t]*(?:export[ \t]+)?` + name + `=["']?(\w*)`)
	script := cmp.Or(readText("usr/libexec/libvirt-guests.sh"), readText("usr/lib/libvirt/libvirt-guests.sh"), readText("usr/lib64/libvirt/libvirt-guests.sh"))
	if first := assignment.FindStringSubmatch(script); first != nil { // A later one serves the script's "shutdown" command.
		value = first[1]
	}
	for _, file := range []string{"sysconfig/libvirt-guests", "conf.d/libvirt-guests", "default/libvirt-guests"} {
		if script != "" && !strings.Contains(script, file) && !strings.Contains(script, "/etc/"+filepath.Dir(file)) {
			continue // The script does not read it.
		}
		for _, match := range assignment.FindAllStringSubmatch(readText("etc/"+file), -1) {
			value = match[1]
		}
	}
	return value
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
