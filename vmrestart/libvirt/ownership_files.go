package libvirt

import (
	"bytes"
	"cmp"
	"context"
	"encoding/xml"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	lv "github.com/digitalocean/go-libvirt"
	"libvirt.org/go/libvirtxml"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/sys/sleep"
)

// VMFiles are the files that libvirt gives to root or deletes when a VM stops. They are found without a call to
// libvirt, which a hook must not make.
type VMFiles struct {
	VM   haven.VMID
	Name string
	// Owned has the writable images, the UEFI variables and Memory.
	Owned []string
	// Memory has the files of NVDIMM and virtio-pmem devices. libvirt gives them to root even after a migration.
	Memory []string
	// Exclusive has the images that QEMU refuses to open while another process writes to them.
	Exclusive []string
	// TPM is the state that libvirt deletes together with a transient VM, or "".
	TPM string
}

// FilesOf returns the files of a definition.
func (o Options) FilesOf(definition []byte) (VMFiles, error) {
	var def libvirtxml.Domain
	if err := def.Unmarshal(string(definition)); err != nil {
		return VMFiles{}, err
	}
	return o.withDefaults().filesOf(&def)
}

func (o Options) filesOf(def *libvirtxml.Domain) (VMFiles, error) {
	id, err := haven.ParseVMID(def.UUID)
	if err != nil {
		return VMFiles{}, err
	}
	files := VMFiles{VM: id, Name: def.Name, Memory: memoryFiles(def)}
	if files.Owned, err = o.relabelledFiles(def, o.volumeFile); err != nil {
		return VMFiles{}, err
	}
	mayIgnoreLocks := def.QEMUCommandline != nil || def.QEMUOverride != nil
	if !mayIgnoreLocks {
		files.Exclusive, err = exclusiveImages(def, o.volumeFile)
	}
	files.TPM = o.deletedTPMState(def)
	return files, err
}

// deletedTPMState returns the file or directory that libvirt deletes together with a domain, or "".
func (o Options) deletedTPMState(def *libvirtxml.Domain) string {
	for _, tpm := range cmp.Or(def.Devices, &libvirtxml.DomainDeviceList{}).TPMs {
		switch {
		case tpm.Backend == nil, tpm.Backend.Emulator == nil, tpm.Backend.Emulator.PersistentState == "yes":
		case tpm.Backend.Emulator.Source != nil:
			return o.tpmPath(def)
		default: // libvirt's own layout has a directory for each VM, and one for each version of TPM in that.
			return filepath.Dir(o.tpmPath(def))
		}
	}
	return ""
}

// volumeFile returns the path of a volume in an active pool of files, or "". It reads the pool's state file.
func (o Options) volumeFile(v Volume) (string, error) {
	var state struct {
		Pool libvirtxml.StoragePool `xml:"pool"`
	}
	text, _ := os.ReadFile(filepath.Join(filepath.Dir(o.StateDir), "storage", v.Pool+".xml")) // An inactive pool has none.
	if xml.Unmarshal(text, &state) != nil || state.Pool.Target == nil || !slices.Contains([]string{"dir", "fs", "netfs"}, state.Pool.Type) {
		return "", nil
	}
	return filepath.Join(state.Pool.Target.Path, v.Name), nil
}

// Ending describes a VM for which libvirt is running the hook "stopped".
type Ending struct {
	// Launched is false if the start was refused, or failed before libvirt ran QEMU. libvirt then changes no owner.
	Launched bool
	// Migration is set for the source of a migration that succeeded, and for the target of one that failed.
	Migration bool
	// Transient is set if the VM has no persistent definition, so that libvirt forgets it.
	Transient bool
}

// domainStatus is the part of an active domain's state file that Haven reads.
type domainStatus struct {
	PID int `xml:"pid,attr"`
	Job struct {
		Async string `xml:"async,attr"`
	} `xml:"job"`
	Domain libvirtxml.Domain `xml:"domain"`
}

func readStatus(path string) (status domainStatus, err error) {
	text, err := os.ReadFile(path)
	if err == nil {
		err = xml.Unmarshal(text, &status)
	}
	return status, err
}

// EndingOf reads libvirt's files, because libvirt does not tell the hook "stopped" why a VM has stopped.
func (o Options) EndingOf(name string) Ending {
	o = o.withDefaults()
	missing := func(path string) bool {
		_, err := os.Stat(path)
		return errors.Is(err, fs.ErrNotExist)
	}
	status, _ := readStatus(filepath.Join(o.StateDir, name+".xml")) // Without it, no migration is known.
	migratedAway := status.Job.Async == "migration out" && bytes.HasSuffix(o.lastStop(name), []byte("reason=migrated"))
	return Ending{
		Launched:  !missing(filepath.Join(o.StateDir, name+".pid")),
		Migration: migratedAway || status.Job.Async == "migration in",
		Transient: missing(filepath.Join(o.ConfigDir, name+".xml")),
	}
}

// lastStop returns the last line in a VM's log in which libvirt says why it stops the VM, or nil.
func (o Options) lastStop(name string) []byte {
	log, err := os.Open(filepath.Join(o.LogDir, name+".log"))
	if err != nil {
		return nil
	}
	defer log.Close()                             //nolint:errcheck // opened for reading
	_, _ = log.Seek(-maxDepartureLog, io.SeekEnd) // A shorter log is read from its beginning.
	tail, _ := io.ReadAll(io.LimitReader(log, maxDepartureLog))
	at := bytes.LastIndex(tail, []byte(": shutting down, reason="))
	if at < 0 {
		return nil
	}
	line, _, _ := bytes.Cut(tail[at:], []byte("\n"))
	return line
}

// AwaitCleanUp returns when libvirt has cleaned up after a VM whose hook "stopped" is running or has run, or when ctx
// ends. libvirt keeps the domain locked from that hook to the end of its clean-up, so the answer to any question
// about the domain marks that end.
func (c *Client) AwaitCleanUp(ctx context.Context, id haven.VMID) {
	for {
		_, err := call(ctx, c.probe, "wait for the clean-up of "+string(id), func(_ context.Context, l *lv.Libvirt) (bool, error) {
			_, err := LookupDomain(l, id)
			if lv.IsNotFound(err) {
				return true, nil
			}
			return true, err
		})
		if err == nil || !sleep.For(ctx, firstRetry) {
			return
		}
	}
}

var dynamicOwnershipOff = regexp.MustCompile(`(?m)^\s*dynamic_ownership\s*=\s*0\s*(#.*)?$`)

// ChangesOwners reports whether this host's libvirt changes the owners of images. It does so unless its qemu.conf
// has turned that off, and has not been modified since libvirt started.
func (o Options) ChangesOwners() bool {
	o = o.withDefaults()
	path := o.qemuConf()
	text, _ := os.ReadFile(path) // Without it, libvirt has its defaults.
	if !dynamicOwnershipOff.Match(text) {
		return true
	}
	conf, confErr := os.Stat(path)
	daemon, daemonErr := os.Stat(filepath.Join(o.StateDir, "driver.pid"))
	return confErr == nil && daemonErr == nil && conf.ModTime().After(daemon.ModTime())
}

// ActiveVM is a VM with a QEMU process.
type ActiveVM struct {
	VMFiles
	// PID, UID and GID are those of QEMU.
	PID, UID, GID int
	// AsRoot is set if QEMU is known to run as root.
	AsRoot bool
	// Relabelled is false if the definition tells libvirt to leave the owner of any file alone.
	Relabelled bool
}

// ActiveVMs lists active VMs from libvirt's state files, and so also while libvirt hangs. It is not safe for
// concurrent use.
type ActiveVMs struct {
	opts   Options
	parsed map[string]parsedStatus // by the name of the file
}

type parsedStatus struct {
	file fs.FileInfo
	vm   ActiveVM // zero if the file is unreadable, or the VM has no process yet
}

// NewActiveVMs returns an ActiveVMs for libvirt's directories in o.
func NewActiveVMs(o Options) *ActiveVMs { return &ActiveVMs{opts: o.withDefaults()} }

// List returns the active VMs, sorted by name. It reads only the files that have changed.
func (a *ActiveVMs) List() (vms []ActiveVM) {
	entries, _ := os.ReadDir(a.opts.StateDir) // It is missing until libvirt has run.
	parsed := make(map[string]parsedStatus, len(a.parsed))
	for _, e := range entries {
		if !strings.HasSuffix(e.Name(), ".xml") {
			continue
		}
		file, err := e.Info()
		if err != nil { // The VM has just stopped.
			continue
		}
		status, known := a.parsed[e.Name()]
		unchanged := known && os.SameFile(status.file, file) && status.file.ModTime().Equal(file.ModTime())
		if !unchanged {
			status = parsedStatus{file: file, vm: a.read(e.Name())}
		}
		parsed[e.Name()] = status
		if status.vm.PID > 0 {
			vms = append(vms, status.vm)
		}
	}
	a.parsed = parsed
	return vms
}

func (a *ActiveVMs) read(name string) ActiveVM {
	status, err := readStatus(filepath.Join(a.opts.StateDir, name))
	if err != nil {
		return ActiveVM{}
	}
	files, err := a.opts.filesOf(&status.Domain)
	if err != nil {
		return ActiveVM{}
	}
	vm := ActiveVM{VMFiles: files, PID: status.PID}
	for _, label := range status.Domain.SecLabel {
		if label.Model == "dac" {
			_, err := fmt.Sscanf(label.Label, "%d:%d", &vm.UID, &vm.GID) // A user's own label may have names.
			vm.AsRoot = err == nil && vm.UID == 0
			vm.Relabelled = err == nil && label.Relabel != "no" && !hasExemptDisk(&status.Domain)
		}
	}
	return vm
}

// hasExemptDisk reports whether a definition tells libvirt to leave the owner of an image alone.
func hasExemptDisk(def *libvirtxml.Domain) bool {
	for _, d := range cmp.Or(def.Devices, &libvirtxml.DomainDeviceList{}).Disks {
		var labels []libvirtxml.DomainDeviceSecLabel
		switch s := d.Source; {
		case s != nil && s.File != nil:
			labels = s.File.SecLabel
		case s != nil && s.Volume != nil:
			labels = s.Volume.SecLabel
		}
		for _, label := range labels {
			if label.Model == "dac" && label.Relabel == "no" {
				return true
			}
		}
	}
	return false
}
