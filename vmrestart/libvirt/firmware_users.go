package libvirt

import (
	"bytes"
	"errors"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"time"

	lv "github.com/digitalocean/go-libvirt"
	"libvirt.org/go/libvirtxml"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/sys/fileid"
	"github.com/haven-ha/haven/vmrestart/libvirt/internal/domxml"
)

// libvirt names a VM's file of UEFI variables after the VM, and keeps that path when the VM is renamed. VMs on
// different hosts can therefore have the same local path.

// reservationTime is how long a path is kept for a VM that libvirt does not know yet.
const reservationTime = 2 * time.Minute

// firmwareReservations are the paths of the VMs that are about to start or arrive on this host.
type firmwareReservations struct {
	mu     sync.Mutex
	byPath map[string]firmwareReservation
}

type firmwareReservation struct {
	vm haven.VMID
	at time.Time
}

// reserve keeps a path for a VM, or returns the other VM that has it.
func (r *firmwareReservations) reserve(id haven.VMID, path string) (other haven.VMID) {
	r.mu.Lock()
	defer r.mu.Unlock()
	maps.DeleteFunc(r.byPath, func(_ string, old firmwareReservation) bool { return time.Since(old.at) > reservationTime })
	if old, reserved := r.byPath[path]; reserved && old.vm != id {
		return old.vm
	}
	if r.byPath == nil {
		r.byPath = map[string]firmwareReservation{}
	}
	r.byPath[path] = firmwareReservation{id, time.Now()}
	return ""
}

// ReserveFirmwarePath reserves a local path for the UEFI variables or the TPM state of a VM that is about to start or
// arrive here. If another VM of this host uses the path, it returns that VM's name or UUID instead. It reads libvirt's
// files and makes no call, so libvirt's hook may wait for it.
func (c *Client) ReserveFirmwarePath(id haven.VMID, path string) (otherVM string) {
	mounts, _ := fileid.ReadMounts() // Without the table, every path counts as local.
	path = filepath.Clean(path)
	if !filepath.IsAbs(path) || strings.HasPrefix(path, "/dev/") || mounts.Remote(path) {
		return ""
	}
	for _, dir := range []string{c.opts.StateDir, c.opts.ConfigDir} {
		if mounts.Remote(dir) {
			continue // It could hang.
		}
		for _, d := range possibleUsersIn(dir, path) {
			nvram, _ := c.opts.nvramPath(d) // With an error, it has no path.
			usesPath := filepath.Clean(nvram) == path || filepath.Clean(c.opts.tpmPath(d)) == path
			if usesPath && !strings.EqualFold(d.UUID, string(id)) {
				return d.Name
			}
		}
	}
	return string(c.firmwareReservations.reserve(id, path))
}

// possibleUsersIn parses those definitions or state files in one of libvirt's directories that may have firmware state
// at path. Like libvirt, it skips a file that it cannot read.
func possibleUsersIn(dir, path string) (domains []*libvirtxml.Domain) {
	entries, _ := os.ReadDir(dir)
	for _, entry := range entries {
		name, isXML := strings.CutSuffix(entry.Name(), ".xml")
		if !isXML {
			continue
		}
		text, _ := os.ReadFile(filepath.Join(dir, entry.Name()))
		if !mayUsePath(name, text, path) {
			continue
		}
		s, err := domxml.NewSplicer(string(text))
		if err != nil {
			continue
		}
		domain := s.Root
		if inStateFile := domain.Child("domain"); inStateFile != nil {
			domain = inStateFile
		}
		var d libvirtxml.Domain
		if d.Unmarshal(s.Element(domain)) == nil {
			domains = append(domains, &d)
		}
	}
	return domains
}

// mayUsePath reports whether a domain's XML may name a path, or libvirt may derive it from the domain's name or UUID.
// Parsing hundreds of definitions instead would delay each start by seconds.
func mayUsePath(name string, xml []byte, path string) bool {
	base := filepath.Base(path)
	mayBeEscaped := strings.ContainsAny(base, `&<>'"`)
	if mayBeEscaped || bytes.Contains(xml, []byte(base)) || strings.HasPrefix(base, name) {
		return true
	}
	uuid := uuidElement.FindSubmatch(xml)
	return uuid != nil && strings.Contains(path, strings.ToLower(string(uuid[1])))
}

// WithNVRAM returns a definition that keeps the UEFI variables in another file. It also changes the persistent
// definition that xml may record; see [WithPersistent].
func WithNVRAM(xml []byte, path string) ([]byte, error) {
	boot, persistent, err := splitDefinition(string(xml))
	if err != nil {
		return nil, err
	}
	if boot, err = withNVRAM(boot, path); err != nil {
		return nil, err
	}
	if persistent, err = withNVRAM(persistent, path); err != nil {
		return nil, err
	}
	return WithPersistent([]byte(boot), []byte(persistent)), nil
}

func withNVRAM(xml, path string) (string, error) {
	s, err := domxml.NewSplicer(xml)
	if err != nil {
		return "", err
	}
	boot := s.Root.Child("os")
	nvram, loader := boot.Child("nvram"), boot.Child("loader")
	switch {
	case boot.Child("varstore") != nil:
		s.SetAttr(boot.Child("varstore"), "path", path)
	case nvram.Child("source") != nil:
		s.SetAttr(nvram.Child("source"), "file", path)
	case nvram != nil:
		s.SetContent(nvram, domxml.Escape(path))
	case boot == nil, s.Content(loader) != "" && loader.Attr("readonly") != "yes":
		return "", errors.New("the VM has no separate file of UEFI variables")
	default:
		s.AppendTo(boot, "<nvram>"+domxml.Escape(path)+"</nvram>")
	}
	return s.Result(), nil
}

// nvramParams are the parameters of a migration that give a VM another file of UEFI variables on its target. libvirt
// creates that file, and QEMU fills it with the running guest's variables.
func nvramParams(l *lv.Libvirt, d lv.Domain, path string) (params []lv.TypedParam, err error) {
	for field, flags := range map[string]lv.DomainXMLFlags{lv.MigrateParamDestXML: liveFlags, lv.MigrateParamPersistXML: definitionFlags} {
		xml, err := l.DomainGetXMLDesc(d, flags)
		if err != nil {
			return nil, err
		}
		if xml, err = withNVRAM(xml, path); err != nil {
			return nil, err
		}
		params = append(params, lv.TypedParam{Field: field, Value: *lv.NewTypedParamValueString(xml)})
	}
	return params, nil
}
