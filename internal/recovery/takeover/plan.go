package takeover

import (
	"cmp"
	"slices"
	"strings"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/config"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/vmrestart"
)

// maxGroups limits the server groups that are kept for one guest. Nova allows one.
const maxGroups = 4

// Plan returns the ledger's record for a guest of a failed host. proof is how that host was confirmed off. If the
// guest is not to be moved, the record's Result and Detail already say so.
func Plan(cfg *config.Platform, g vmrestart.Guest, proof haven.ProofKind) ledger.ManagedGuest {
	r := ledger.ManagedGuest{
		ID: g.ID, VM: g.VM, Name: NameOf(&g), Domain: clip(g.Domain), State: g.State, Kind: g.Kind,
		Stopped: g.Stopped, System: g.System, HA: g.HA != nil && *g.HA, ImageDisk: g.ImageDisk,
		Groups: slices.Clone(g.Groups[:min(len(g.Groups), maxGroups)]), Priority: cfg.Priority,
	}
	if len(r.Groups) == 0 {
		r.Groups = nil // A ledger that is read from a snapshot has nil here, too.
	}
	if own := haven.Priority(strings.ToLower(strings.TrimSpace(g.Priority))); slices.Contains(haven.Priorities(), own) {
		r.Priority = own
	}
	switch {
	case g.Skip != "":
		r.Result, r.Detail = ledger.GuestExcluded, clip(g.Skip)
	case g.System:
	case r.Priority == haven.PriorityOff:
		r.Result, r.Detail = ledger.GuestExcluded, "its priority is off"
	case cfg.Guests == config.GuestsHAEnabled && !r.HA:
		r.Result, r.Detail = ledger.GuestExcluded, "it does not have HA enabled, and platform.guests is ha_enabled"
	case cfg.Type == haven.ManagerNova && g.HA != nil && !r.HA:
		r.Result, r.Detail = ledger.GuestExcluded, "its metadata has HA_Enabled=False"
	case g.ImageDisk && cfg.ImageDisks == config.ImageDisksLeave:
		r.Result, r.Detail = staysResult(&r), "an evacuation may rebuild its disk from the image; platform.image_disks can allow that for later failures"
	case g.ImageDisk && cfg.ImageDisks == config.ImageDisksRebuild && proof == haven.ProofDevice:
		r.Result, r.Detail = staysResult(&r), "its host is only cut off from shared storage, and may still run it from a local disk"
	}
	return r
}

// replan applies the present settings to a guest that is still to be moved.
func replan(cfg *config.Platform, g *ledger.ManagedGuest, proof haven.ProofKind) ledger.ManagedGuest {
	listed := asListed(g)
	listed.Priority = string(g.Priority)
	return Plan(cfg, *listed, proof)
}

// staysResult returns the result for a guest that stays on its failed host. GuestNotMoved starts the guest when the
// host is back, so a stopped guest gets GuestExcluded.
func staysResult(g *ledger.ManagedGuest) ledger.GuestResult {
	if g.Stopped {
		return ledger.GuestExcluded
	}
	return ledger.GuestNotMoved
}

// Compare orders guests for recovery: system guests, then running ones by priority, those with HA
// enabled first. Stopped guests come last.
func Compare(a, b *ledger.ManagedGuest) int {
	first := func(x, y bool) int {
		switch {
		case x == y:
			return 0
		case x:
			return -1
		}
		return 1
	}
	return cmp.Or(first(a.System, b.System), first(!a.Stopped, !b.Stopped), cmp.Compare(a.Priority.Rank(), b.Priority.Rank()), first(a.HA, b.HA))
}

// asListed returns a guest as the manager listed it.
func asListed(g *ledger.ManagedGuest) *vmrestart.Guest {
	listed := &vmrestart.Guest{
		ID: g.ID, VM: g.VM, Name: g.Name, Domain: g.Domain, State: g.State, Kind: g.Kind,
		Stopped: g.Stopped, System: g.System, Groups: slices.Clone(g.Groups), ImageDisk: g.ImageDisk,
	}
	if g.HA {
		listed.HA = new(true)
	}
	return listed
}

// NameOf returns the name under which Haven shows a guest.
func NameOf(g *vmrestart.Guest) string { return cmp.Or(clip(g.Name), g.ID) }
