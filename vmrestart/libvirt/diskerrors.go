package libvirt

import (
	"cmp"
	"encoding/binary"
	"sync"

	lv "github.com/digitalocean/go-libvirt"

	"github.com/haven-ha/haven"
)

// Limits on what is kept between two calls of TakeDiskErrors.
const (
	maxErrorVMs   = 4096
	maxErrorDisks = 64 // of one VM
)

// diskErrorLog counts I/O error events. Older versions of QEMU send one for each failed request, so
// an event must cost no more than an increment.
type diskErrorLog struct {
	mu  sync.Mutex
	vms map[lv.UUID]*vmErrors
	// full has the cause of each VM's latest pause for an I/O error. libvirt could also be asked for the
	// cause, but QEMU then reads the size of every image, and hangs if that storage does.
	full map[lv.UUID]fullDisk
}

// fullDisk is an image that had no space left in one run of a VM. The image is empty after any other error.
type fullDisk struct {
	domainID int
	image    string
}

// notePause remembers whether a VM was paused for lack of space.
func (dl *diskErrorLog) notePause(uuid lv.UUID, disk fullDisk, noSpace bool) {
	dl.mu.Lock()
	defer dl.mu.Unlock()
	delete(dl.full, uuid)
	if dl.full == nil {
		dl.full = map[lv.UUID]fullDisk{}
	}
	if !noSpace {
		disk.image = ""
	}
	if len(dl.full) < maxErrorVMs {
		dl.full[uuid] = disk
	}
}

func (dl *diskErrorLog) forgetPauses() {
	dl.mu.Lock()
	defer dl.mu.Unlock()
	clear(dl.full)
}

// fullDiskOf returns the image whose lack of space last paused a domain in its present run, or "". If the
// event was missed, it returns presumed.
func (dl *diskErrorLog) fullDiskOf(d lv.Domain, presumed string) string {
	dl.mu.Lock()
	defer dl.mu.Unlock()
	if disk := dl.full[d.UUID]; disk.domainID == int(d.ID) {
		return disk.image
	}
	return presumed
}

// vmErrors has the events of one VM since its last start or reset.
type vmErrors struct {
	domainID int
	reset    bool
	byAlias  map[string]int
}

// TakeDiskErrors returns the I/O errors since the last call, and the VMs that were reset in that
// time. Errors from before a reset are left out. It does not call libvirt, and it returns nothing
// without [Client.Run].
func (c *Client) TakeDiskErrors() (errs []haven.DiskErrors, reset []haven.VMID) {
	c.diskErrors.mu.Lock()
	vms := c.diskErrors.vms
	c.diskErrors.vms = nil
	c.diskErrors.mu.Unlock()
	for uuid, vm := range vms {
		if vm.reset {
			reset = append(reset, VMIDOf(uuid))
		}
		for alias, count := range vm.byAlias {
			errs = append(errs, haven.DiskErrors{VM: VMIDOf(uuid), Run: vm.domainID, Alias: alias, Count: count})
		}
	}
	return errs, reset
}

// record counts an I/O error event or a reboot event. It ignores one that it cannot decode.
func (dl *diskErrorLog) record(procedure uint32, body []byte) {
	r := xdrReader{rest: body}
	uuid := r.eventDomain()
	run := r.number()
	var alias []byte
	if procedure == procIOErrorEv {
		path := r.text() // A network disk has none.
		alias = r.text()
		action, reason := r.number(), r.text()
		if action == int(lv.DomainEventIoErrorPause) && !r.truncated {
			dl.notePause(uuid, fullDisk{run, cmp.Or(string(path), string(alias))}, string(reason) == "enospc")
			return // The inventory shows the pause, and QEMU repeats the request on resume.
		}
	}
	if r.truncated {
		return
	}

	dl.mu.Lock()
	defer dl.mu.Unlock()
	if dl.vms == nil {
		dl.vms = map[lv.UUID]*vmErrors{}
	}
	vm := dl.vms[uuid]
	if vm == nil && len(dl.vms) >= maxErrorVMs {
		return
	}
	if vm == nil || vm.domainID != run {
		vm = &vmErrors{domainID: run, byAlias: map[string]int{}}
		dl.vms[uuid] = vm
	}
	switch {
	case procedure == procRebootEv:
		vm.reset = true
		clear(vm.byAlias)
	case len(vm.byAlias) < maxErrorDisks || vm.byAlias[string(alias)] > 0:
		vm.byAlias[string(alias)]++
	}
}

// xdrReader decodes the fields of an event. Past the end, it returns zero values and sets short.
type xdrReader struct {
	rest      []byte
	truncated bool
}

func (r *xdrReader) take(n int) []byte {
	if n < 0 || n > len(r.rest) {
		r.rest, r.truncated = nil, true
		return nil
	}
	field := r.rest[:n]
	r.rest = r.rest[n:]
	return field
}

// eventDomain reads the beginning of an event, which is the same for all that registerEvents asks for.
func (r *xdrReader) eventDomain() lv.UUID {
	r.number() // the callback's ID
	r.text()   // the domain's name
	var uuid lv.UUID
	copy(uuid[:], r.take(len(uuid)))
	return uuid
}

func (r *xdrReader) number() int {
	var field [4]byte
	copy(field[:], r.take(len(field)))
	return int(int32(binary.BigEndian.Uint32(field[:])))
}

func (r *xdrReader) text() []byte {
	field := r.take(r.number())
	r.take((4 - len(field)%4) % 4) // padding
	return field
}
