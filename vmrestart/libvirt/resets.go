package libvirt

import (
	"sync"
	"time"

	lv "github.com/digitalocean/go-libvirt"

	"github.com/haven-ha/haven"
)

// sameResetWithin is how long after a reset further events belong to it. When a guest reboots, its firmware often
// resets the machine once more.
const sameResetWithin = 2 * time.Second

// resetLog counts the resets of each guest.
type resetLog struct {
	mu  sync.Mutex
	vms map[lv.UUID]vmResets
}

type vmResets struct {
	count int       // since the last take
	last  time.Time // of the latest reset that was counted
}

// TakeResets returns how often each guest has reset since the last call. It does not call libvirt, and it returns
// nothing without [Client.Run].
func (c *Client) TakeResets() map[haven.VMID]int { return c.resets.take(time.Now()) }

// record counts a reboot event. It ignores one that it cannot decode.
func (rl *resetLog) record(now time.Time, body []byte) {
	r := xdrReader{rest: body}
	uuid := r.eventDomain()
	if r.truncated {
		return
	}

	rl.mu.Lock()
	defer rl.mu.Unlock()
	vm, known := rl.vms[uuid]
	if known && now.Sub(vm.last) < sameResetWithin {
		return
	}
	if rl.vms == nil {
		rl.vms = map[lv.UUID]vmResets{}
	}
	if known || len(rl.vms) < maxErrorVMs {
		rl.vms[uuid] = vmResets{count: vm.count + 1, last: now}
	}
}

func (rl *resetLog) take(now time.Time) map[haven.VMID]int {
	rl.mu.Lock()
	defer rl.mu.Unlock()
	counts := map[haven.VMID]int{}
	for uuid, vm := range rl.vms {
		if vm.count > 0 {
			counts[VMIDOf(uuid)] = vm.count
		}
		if now.Sub(vm.last) < sameResetWithin {
			rl.vms[uuid] = vmResets{last: vm.last}
		} else {
			delete(rl.vms, uuid)
		}
	}
	return counts
}
