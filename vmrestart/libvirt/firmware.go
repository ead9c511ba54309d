package libvirt

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"strings"

	lv "github.com/digitalocean/go-libvirt"
	"libvirt.org/go/libvirtxml"
)

// FirmwarePaths returns where this host's libvirt keeps a VM's UEFI variables and the
// state of its emulated TPM. A path is empty if the VM has no such state, or if it is on
// network storage that QEMU reaches by itself. The paths of an active VM come from its live
// definition, the others from xml and libvirt's defaults. They need not exist yet.
func (c *Client) FirmwarePaths(ctx context.Context, xml []byte) (nvram, tpmDir string, err error) {
	p, err := Parse(xml)
	if err != nil {
		return "", "", err
	}
	op := "find firmware state of " + p.Name
	text, err := call(ctx, c.slowCalls, op, func(_ context.Context, l *lv.Libvirt) (string, error) {
		d, err := LookupDomain(l, p.ID)
		live := ""
		if err == nil && d.ID > 0 {
			live, err = readDomainXML(l, d, 0)
		}
		if lv.IsNotFound(err) || (err == nil && live == "") {
			return string(xml), nil
		}
		return live, err
	})
	if err != nil {
		return "", "", WrapCallError(op, err)
	}
	if nvram, tpmDir, err = c.FirmwarePathsIn([]byte(text)); err != nil {
		return "", "", fmt.Errorf("%s: %w", op, err)
	}
	return nvram, tpmDir, nil
}

func (o Options) nvramPath(d *libvirtxml.Domain) (string, error) {
	if d.OS == nil {
		return "", nil
	}
	loader, suffix := d.OS.Loader, "_VARS.fd"
	if v := d.OS.VarStore; v != nil && v.Path != "" {
		return v.Path, nil
	}
	if n := d.OS.NVRam; n != nil {
		switch s := n.Source; {
		case s != nil && s.File != nil && s.File.File != "":
			return s.File.File, nil
		case s != nil && s.Block != nil:
			return s.Block.Dev, nil
		case s != nil && s.Network != nil:
			return "", nil
		case s != nil && s.File == nil:
			return "", errors.New("the UEFI variables are not in a file, on a block device or on network storage; move them to one of these")
		case strings.TrimSpace(n.NVRam) != "":
			return strings.TrimSpace(n.NVRam), nil
		case n.Format == "qcow2":
			suffix = "_VARS.qcow2"
		}
	}
	switch {
	case loader != nil && (loader.Stateless == "yes" || loader.Type == "rom"):
		return "", nil
	case loader != nil && loader.Type == "pflash" && loader.Readonly != "yes" && loader.Path != "":
		return loader.Path, nil // Code and variables are in one writable image.
	case d.OS.Firmware == "efi", loader != nil && loader.Type == "pflash":
		return filepath.Join(filepath.Dir(o.SaveDir), "nvram", d.Name+suffix), nil
	}
	return "", nil
}

// tpmPath returns the path of the emulated TPM. libvirt allows a VM one.
func (o Options) tpmPath(d *libvirtxml.Domain) string {
	if d.Devices == nil {
		return ""
	}
	for _, tpm := range d.Devices.TPMs {
		if tpm.Backend == nil || tpm.Backend.Emulator == nil {
			continue
		}
		e, version := tpm.Backend.Emulator, "tpm2"
		switch {
		case e.Source != nil && e.Source.Dir != nil:
			return e.Source.Dir.Path
		case e.Source != nil && e.Source.File != nil:
			return e.Source.File.Path
		case e.Version == "1.2":
			version = "tpm1.2"
		}
		// /var/lib/libvirt/swtpm, but ~/.config/libvirt/qemu/swtpm for a user's own daemon.
		base := filepath.Dir(o.SaveDir)
		if !strings.Contains(o.URI, "/session") {
			base = filepath.Dir(base)
		}
		return filepath.Join(base, "swtpm", strings.ToLower(d.UUID), version)
	}
	return ""
}
