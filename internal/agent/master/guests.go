package master

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/agent/watch/detect/diskwatch"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/recovery"
)

// guestListInterval is how often the master looks for a new input. It is short, because a master that has no report
// from a host knows that host's guests only from the ledger.
const guestListInterval = 250 * time.Millisecond

// RunGuestLists is the task that keeps the ledger's lists of guests current.
func (rn *Reconciler) RunGuestLists(ctx context.Context, m *Term) {
	var recorded *recovery.Input
	Repeat(ctx, guestListInterval, func() time.Duration {
		if in := m.LastInput(); in != recorded {
			recorded = in
			rn.recordGuests(ctx, in)
		}
		return 0
	})
}

// recordGuests updates the ledger's list, for each host, of the active VMs that belong to a cloud manager and
// of the disks that they write to.
func (rn *Reconciler) recordGuests(ctx context.Context, in *recovery.Input) {
	for host, view := range in.Hosts {
		inv := view.CurrentInventory()
		if !inv.Complete {
			continue
		}
		var known []ledger.Guest
		rn.d.Ledger.View(func(s *ledger.State, _ ledger.Position) {
			if h := s.Hosts[host]; h != nil {
				known = h.Guests
			}
		})
		guests := rn.listGuests(ctx, inv, known)
		if slices.EqualFunc(guests, known, func(g, k ledger.Guest) bool { return g.VM == k.VM && g.SHA == k.SHA }) {
			continue
		}
		if err := rn.d.Consensus.Propose(ctx, ledger.SetGuests{Host: host, Boot: inv.Boot, Guests: guests}); err != nil {
			return // the next round tries again
		}
	}
}

// listGuests lists the guests of an inventory with their disks. It fetches only the definitions
// that have changed, and after one failure no more from that host.
func (rn *Reconciler) listGuests(ctx context.Context, inv haven.Inventory, known []ledger.Guest) (guests []ledger.Guest) {
	size, answers := 0, true
	for _, info := range inv.VMs {
		if info.Manager == "" || !info.State.Present() {
			continue
		}
		g := ledger.Guest{VM: info.ID, Disks: []ledger.GuestDisk{{Blind: "its definition has not been read yet"}}}
		if i := slices.IndexFunc(known, func(k ledger.Guest) bool { return k.VM == info.ID }); i >= 0 {
			g = known[i]
		}
		if g.SHA != info.DefinitionSHA && answers {
			fresh, err := rn.readGuest(ctx, inv.Host, info)
			if answers = err == nil; answers {
				g = fresh
			} else {
				rn.d.Log.Debug("cannot read the disks of a cloud manager's guest", "vm", info.Name, "error", err)
			}
		}
		if size += g.Size(); size > ledger.MaxGuestsBytes {
			break // the guests listed so far are enough evidence
		}
		guests = append(guests, g)
	}
	return guests
}

func (rn *Reconciler) readGuest(ctx context.Context, host haven.HostID, info haven.VMInfo) (ledger.Guest, error) {
	ctx, cancel := context.WithTimeout(ctx, FetchTimeout)
	defer cancel()
	answer, err := rn.d.Peers.Definition.Call(ctx, host, info.ID)
	if err != nil {
		return ledger.Guest{}, fmt.Errorf("fetch definition from %s: %w", host, err)
	}
	disks, err := rn.d.Disks.Written(answer.XML)
	if err != nil {
		disks = []diskwatch.Disk{{Blind: "its definition cannot be read"}}
	}
	g := ledger.Guest{VM: info.ID, SHA: info.DefinitionSHA}
	for _, d := range disks {
		g.Disks = append(g.Disks, ledger.GuestDisk{Path: d.Path, Layer: d.Layer, Blind: d.Blind})
	}
	return g, nil
}
