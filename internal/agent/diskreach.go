package agent

import (
	"context"
	"fmt"
	"path"
	"slices"
	"sync/atomic"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/recovery"
	"github.com/haven-ha/haven/vmrestart"
)

// A VM whose disks are on its own host only stays down with that host. Its definition does
// not show that: /var/lib/libvirt/images may be shared, or not. So the master asks the
// hosts in quiet times, slowly, and tells people before anything fails. What a restart
// needs is asked anew when a host is in trouble.

const (
	// reachEvery is how often the master looks for disks that it should ask about. Each
	// host is then asked one question at most.
	reachEvery = 30 * time.Second
	// reachLasts is for how long it is believed that a host reads a disk, and lacksLasts
	// that it does not: people mount what was missing, and look again.
	reachLasts = time.Hour
	lacksLasts = 5 * time.Minute
	// reachQuestions is up to how many questions, disks times hosts, each disk is asked
	// about. Beyond that one stands for all in its directory.
	reachQuestions = 4096
)

// diskReach is which hosts read which disks.
type diskReach struct {
	found atomic.Pointer[reached] // replaced as a whole, never changed
}

// reached is what the hosts said to one master.
type reached struct {
	by   *mastery
	said map[haven.HostID]map[string]reachWord
	// stands names the disk that was asked about in place of another one.
	stands map[string]string
	// lacking has the hosts that cannot read a disk, if there are any.
	lacking map[string][]haven.HostID
}

type reachWord struct {
	can haven.Tri
	at  time.Time
}

// reachLoop keeps it up, on the master.
func (a *Agent) reachLoop(ctx context.Context) {
	tick := time.NewTicker(reachEvery)
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
		if m := a.reign.Load(); m != nil && m.input.Load() != nil {
			a.askReach(ctx, m)
		}
	}
}

// askReach asks each host that is well about the disks that are due, one after the other.
func (a *Agent) askReach(ctx context.Context, m *mastery) {
	next := &reached{by: m, said: map[haven.HostID]map[string]reachWord{}}
	old := a.diskReach.of(m)
	hosts := a.wellHosts()
	var disks []string
	disks, next.stands = a.disksInUse(len(hosts))
	for _, host := range hosts {
		said := map[string]reachWord{}
		var due []string
		for _, disk := range disks {
			word, known := old.said[host][disk]
			if known {
				said[disk] = word
			}
			if lasts := map[bool]time.Duration{true: lacksLasts, false: reachLasts}[word.can != haven.Yes]; !known || time.Since(word.at) >= lasts {
				due = append(due, disk)
			}
		}
		next.said[host] = said
		if due = due[:min(len(due), recovery.MaxExamined)]; len(due) == 0 {
			continue
		}
		ask, cancel := context.WithTimeout(ctx, examineTimeout)
		var done recovery.Done
		a.performExamine(ask, m, recovery.Examine{Host: host, Disks: due}, &done)
		cancel()
		for i, disk := range due {
			word := reachWord{at: time.Now()}
			if done.Err == nil && i < len(done.Readable) {
				word.can = done.Readable[i]
			}
			said[disk] = word
		}
	}
	next.count()
	a.diskReach.found.Store(next)
}

// wellHosts are those that may be asked: storage that hangs is no matter for quiet times.
func (a *Agent) wellHosts() []haven.HostID {
	var all []haven.HostID
	judged := a.judgement.Load()
	for _, id := range a.hypervisors() {
		if j, ok := judged.host(id); ok && j.Verdict == haven.VerdictHealthy {
			all = append(all, id)
		}
	}
	return all
}

// disksInUse lists the disks of VMs that are to run, and which others each stands for.
func (a *Agent) disksInUse(hosts int) (disks []string, stands map[string]string) {
	a.ledger.View(func(s *ledger.State, _ ledger.Position) {
		for _, vm := range s.VMs {
			if vm.Desired == ledger.DesiredRunning {
				disks = append(disks, vm.Facts.Needs.Disks...)
			}
		}
	})
	slices.Sort(disks)
	disks = slices.Compact(disks)
	if len(disks)*hosts <= reachQuestions {
		return disks, nil
	}
	stands = map[string]string{}
	first := map[string]string{}
	for _, disk := range disks {
		dir := path.Dir(disk)
		if first[dir] == "" {
			first[dir] = disk
		}
		stands[disk] = first[dir]
	}
	return slices.DeleteFunc(disks, func(d string) bool { return stands[d] != d }), stands
}

// of returns what was found by this mastery, which may be nothing.
func (r *diskReach) of(m *mastery) *reached {
	if found := r.found.Load(); found != nil && m != nil && found.by == m {
		return found
	}
	return &reached{}
}

// count notes which disks some host cannot read.
func (r *reached) count() {
	r.lacking = map[string][]haven.HostID{}
	for host, said := range r.said {
		for disk, word := range said {
			if word.can == haven.No {
				r.lacking[disk] = append(r.lacking[disk], host)
			}
		}
	}
}

// lack are the hosts that said that they cannot read a disk.
func (r *reached) lack(disk string) []haven.HostID {
	if d, ok := r.stands[disk]; ok {
		disk = d
	}
	return r.lacking[disk]
}

// obstacle is how people are told that a VM is bound to its host, because no other one
// that was asked reads a disk of it; nil when it is not.
func (r *reached) obstacle(vm *ledger.VM) *haven.Obstacle {
	others := len(r.said)
	if _, asked := r.said[vm.Owner]; asked {
		others--
	}
	for _, disk := range vm.Facts.Needs.Disks {
		lack := r.lack(disk)
		if others > 0 && len(lack) == others && !slices.Contains(lack, vm.Owner) {
			return &haven.Obstacle{Reason: haven.ObstacleLocalDisk, Device: disk, Why: "no other host can read it"}
		}
	}
	return nil
}

// tell adds to an outlook which disks lack where, and which VMs that binds to their host.
func (r *reached) tell(o *recovery.Outlook, s *ledger.State) {
	if len(r.lacking) == 0 {
		return
	}
	wanted := map[string]bool{}
	for i := range o.VMs {
		vm := s.VMs[o.VMs[i].ID]
		if bound := r.obstacle(vm); bound != nil && o.VMs[i].AllowedWhy == "" {
			o.VMs[i].Allowed, o.VMs[i].AllowedWhy = []haven.HostID{vm.Owner}, fmt.Sprintf("it can run on %s only: %s: %s", vm.Owner, bound.Device, bound.Why)
			continue
		}
		for _, disk := range vm.Facts.Needs.Disks {
			if len(r.lack(disk)) > 0 {
				o.VMs[i].Disks, wanted[disk] = append(o.VMs[i].Disks, disk), true
			}
		}
	}
	for i := range o.Hosts {
		offer := vmrestart.Offer{Known: true}
		for disk := range wanted {
			if !slices.Contains(r.lack(disk), o.Hosts[i].ID) {
				offer.Names = append(offer.Names, disk)
			}
		}
		slices.Sort(offer.Names)
		o.Hosts[i].Disks = offer
	}
}
