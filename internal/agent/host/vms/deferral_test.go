package vms

import (
	"maps"
	"slices"
	"testing"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/agent/watch/detect"
	"github.com/haven-ha/haven/internal/api/peer"
	"github.com/haven-ha/haven/internal/config"
	"github.com/haven-ha/haven/storagebeat"
)

// storeHost is a host of a storeSite.
type storeHost struct {
	// bootsAt is the second in which it begins to write. Until then the store has last, or no record of it.
	bootsAt int
	last    *storagebeat.Heartbeat
	// writes is the content of its heartbeats, besides its announcement.
	writes storagebeat.Heartbeat
	// defers is set if it has deferred the start of vm1.
	defers bool
	ended  peer.EndedBoots
	// blindUntil is the second until which it can neither read nor write the store.
	blindUntil int
	// damaged is set if its record is damaged.
	damaged bool
	// unlisted is set if the other hosts' settings lack it.
	unlisted bool

	deferral *deferral
	reader   *detect.StoreReader
	runs     bool
}

const never = 1 << 30

// storeSite is hosts without a master that share one store. Each second they all write, and then all read.
type storeSite map[haven.HostID]*storeHost

func listing(vms ...haven.VMID) storagebeat.Heartbeat {
	return storagebeat.Heartbeat{Boot: "old", VMs: vms, Complete: true}
}

func (h *storeHost) view(id haven.HostID, second int) storagebeat.View {
	switch {
	case h.damaged:
		return storagebeat.View{}
	case second < max(h.bootsAt, h.blindUntil) && h.last == nil:
		return storagebeat.View{Missing: true}
	case second < max(h.bootsAt, h.blindUntil):
		return storagebeat.View{Seen: true, Whole: true, Age: time.Duration(second) * time.Second, Heartbeat: *h.last}
	}
	b := h.writes
	b.Boot, b.Sequence = haven.BootID(id), uint64(second)
	if h.runs || (h.deferral != nil && h.deferral.announced()) {
		b.VMs = append(slices.Clone(b.VMs), vm1)
	}
	return storagebeat.View{Seen: true, Whole: true, Moving: haven.Yes, Heartbeat: b}
}

// play returns the hosts that start vm1 within ten minutes, and the second of the last start.
func (site storeSite) play() (started string, at int) {
	cfg, began := config.Default(config.ProfileNormal), time.Now()
	ids := slices.Sorted(maps.Keys(site))
	known := slices.DeleteFunc(slices.Clone(ids), func(id haven.HostID) bool { return site[id].unlisted })
	for second := range 600 {
		now := began.Add(time.Duration(second) * time.Second)
		store := storagebeat.Snapshot{Health: storagebeat.Health{Readable: haven.Yes, OwnReadBack: haven.Yes, WatchedFor: time.Hour}}
		for _, id := range ids {
			store.Hosts = append(store.Hosts, storagebeat.HostView{Host: id, Agent: site[id].view(id, second), Helper: storagebeat.View{Missing: true}})
		}
		for _, id := range ids {
			h, seen := site[id], store
			if !h.defers || h.runs || second < h.bootsAt {
				continue
			}
			if h.deferral == nil {
				h.deferral = &deferral{vm: vm1, host: id, boot: haven.BootID(id), began: now}
				h.reader = detect.NewStoreReader(cfg)
			}
			if second < h.blindUntil {
				seen = storagebeat.Snapshot{}
			}
			hosts := h.reader.Read(now, cfg, []storagebeat.Snapshot{seen}, known)
			if h.deferral.step(now, deferralInput{EndedBoots: h.ended, Hosts: hosts}) {
				h.runs = true
				started += string(id)
				at = second
			}
		}
	}
	return started, at
}

func TestDeferredStartWithoutAMaster(t *testing.T) {
	empty, withVM := listing(), listing(vm1)
	otherBoot := storagebeat.Heartbeat{Boot: "other", VMs: []haven.VMID{vm1}, Complete: true}
	hadMaster := storagebeat.Heartbeat{Boot: "old", Master: "c", Complete: true}
	truncated := storagebeat.Heartbeat{Boot: "old", VMs: make([]haven.VMID, storagebeat.MaxVMs)}
	tookOver := peer.EndedBoots{"old"}
	for name, tt := range map[string]struct {
		a, b storeHost
		// want has the hosts that start the VM, by the second within.
		want   string
		within int
	}{
		"a blackout":                          {b: storeHost{writes: empty}, want: "a", within: 135},
		"the other host stays off":            {b: storeHost{bootsAt: never, last: &hadMaster}, want: "a", within: 135},
		"the other host has never written":    {b: storeHost{bootsAt: never}, want: "a", within: 135},
		"the other host has a master":         {b: storeHost{writes: hadMaster}},
		"the other host runs it":              {b: storeHost{writes: withVM}},
		"a host that has joined runs it":      {b: storeHost{writes: withVM, unlisted: true}},
		"a removed host died with it":         {b: storeHost{bootsAt: never, last: &withVM, unlisted: true}, want: "a", within: 135},
		"a silent host had it":                {b: storeHost{bootsAt: never, last: &withVM}},
		"the host that had it boots without":  {b: storeHost{bootsAt: 200, last: &withVM, writes: empty}, want: "a", within: 245},
		"a list is truncated":                 {b: storeHost{writes: truncated}},
		"a last list is truncated":            {b: storeHost{bootsAt: never, last: &truncated}},
		"a record is damaged":                 {b: storeHost{damaged: true}},
		"the store cannot be read":            {a: storeHost{blindUntil: never}, b: storeHost{writes: empty}},
		"its own heartbeat is not stored":     {a: storeHost{damaged: true}, b: storeHost{writes: empty}},
		"its former host died with it":        {a: storeHost{ended: tookOver}, b: storeHost{bootsAt: never, last: &withVM}, want: "a", within: 135},
		"its former host has had it again":    {a: storeHost{ended: tookOver}, b: storeHost{bootsAt: never, last: &otherBoot}},
		"both announce it in the same second": {b: storeHost{writes: empty, defers: true}, want: "a", within: 135},
		"the new host goes first": {
			b: storeHost{writes: empty, defers: true, ended: tookOver}, want: "b", within: 135,
		},
		"the new host boots late": {
			b: storeHost{bootsAt: 300, last: &otherBoot, writes: empty, defers: true, ended: tookOver}, want: "b", within: 435,
		},
		"the store comes late for both": {
			a: storeHost{blindUntil: 300}, b: storeHost{blindUntil: 305, writes: empty, defers: true, ended: tookOver}, want: "b", within: 320,
		},
	} {
		t.Run(name, func(t *testing.T) {
			tt.a.defers, tt.a.writes = true, empty
			started, at := storeSite{"a": &tt.a, "b": &tt.b}.play()
			tooEarly := started != "" && at < int(DeferStartsFor.Seconds())
			if started != tt.want || at > tt.within || tooEarly {
				t.Errorf("started on %q in second %d, want %q within %d", started, at, tt.want, tt.within)
			}
		})
	}
}

// P1 and P12: however close together two hosts boot, exactly one starts the VM.
func TestOneOfTwoHostsMakesADeferredStart(t *testing.T) {
	for lead := -20; lead <= 20; lead++ {
		site := storeSite{
			"a": {bootsAt: 20, writes: listing(), defers: true},
			"b": {bootsAt: 20 + lead, writes: listing(), defers: true},
		}
		if started, _ := site.play(); len(started) != 1 {
			t.Errorf("b boots %d s after a: started on %q", lead, started)
		}
	}
}

func TestDeferredStartFollowsTheMaster(t *testing.T) {
	for name, tt := range map[string]struct {
		in   deferralInput
		want time.Duration // or -1 for no start
	}{
		"it is still this host's": {deferralInput{Answer: stillOurs}, 0},
		"it has moved":            {deferralInput{Answer: notOursToStart}, -1},
		"it is not recorded":      {deferralInput{Answer: notRecorded}, DeferStartsFor},
		"there is no store":       {deferralInput{Storeless: true}, DeferStartsFor},
	} {
		d, got := deferral{vm: vm1, began: time.Now()}, time.Duration(-1)
		for after := time.Duration(0); after < time.Hour && got < 0; after += time.Second {
			if d.step(d.began.Add(after), tt.in) {
				got = after
			}
		}
		if got != tt.want {
			t.Errorf("%s: starts after %s, want %s", name, got, tt.want)
		}
	}
	late := deferral{vm: vm1, began: time.Now().Add(-time.Hour)}
	if late.step(time.Now(), deferralInput{Answer: notRecorded}) {
		t.Error("the first answer of a master, which lacks the VM, starts it")
	}
}
