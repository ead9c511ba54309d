package libvirt

import (
	"sync"

	lv "github.com/digitalocean/go-libvirt"
)

// panicLog remembers the guests that have reported a panic in their latest run. Only an event says so: once on_crash
// has ended the VM, its state is the same as after a crash of QEMU.
type panicLog struct {
	mu  sync.Mutex
	vms map[lv.UUID]bool
}

// record reads a lifecycle event. It ignores one that it cannot decode.
func (pl *panicLog) record(body []byte) {
	r := xdrReader{rest: body}
	uuid := r.eventDomain()
	r.number() // the domain's ID
	event, detail := lv.DomainEventType(r.number()), lv.DomainEventCrashedDetailType(r.number())

	pl.mu.Lock()
	defer pl.mu.Unlock()
	if pl.vms == nil {
		pl.vms = map[lv.UUID]bool{}
	}
	switch {
	case r.truncated:
	case event == lv.DomainEventCrashed && detail == lv.DomainEventCrashedPanicked && len(pl.vms) < maxErrorVMs:
		pl.vms[uuid] = true
	case event == lv.DomainEventStarted, event == lv.DomainEventResumed, event == lv.DomainEventUndefined:
		delete(pl.vms, uuid)
	}
}

func (pl *panicLog) has(uuid lv.UUID) bool {
	pl.mu.Lock()
	defer pl.mu.Unlock()
	return pl.vms[uuid]
}

func (pl *panicLog) forget() {
	pl.mu.Lock()
	defer pl.mu.Unlock()
	clear(pl.vms)
}
