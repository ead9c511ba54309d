package libvirt

import (
	"context"
	"errors"
	"testing"

	lv "github.com/digitalocean/go-libvirt"

	"github.com/haven-ha/haven"
)

// The procedures for networks (remote_protocol.x).
const (
	procNetworkCreate   = 39
	procNetworkXML      = 43
	procNetworkLookup   = 46
	procNetworkIsActive = 152
)

func TestFailedNetworkIsOfferedOnlyOnceItStarts(t *testing.T) {
	f := newFake(t)
	c := newClient(t, f)
	change := func(edit func()) {
		f.mu.Lock()
		defer f.mu.Unlock()
		edit()
	}
	active, xml := uint32(0), "<network/>"
	putNetwork := func(b []byte) []byte { return append(putString(b, "nat"), make([]byte, 16)...) }
	change(func() {
		f.more = map[uint32]func([]byte) []byte{
			procNetworks:        func([]byte) []byte { return put32(putNetwork(put32(nil, 1)), 1) },
			procNetworkLookup:   func([]byte) []byte { return putNetwork(nil) },
			procNetworkIsActive: func([]byte) []byte { return put32(nil, active) },
			procNetworkXML:      func([]byte) []byte { return putString(nil, xml) },
			procNetworkCreate:   func([]byte) []byte { active = 1; return nil },
		}
	})
	expect := func(when string, offered bool, starts int) {
		t.Helper()
		names, err := call(t.Context(), c.slowCalls, "list", func(_ context.Context, l *lv.Libvirt) ([]string, error) { return c.usableNetworks(l) })
		if got := f.count(procNetworkCreate); err != nil || (len(names) == 1) != offered || got != starts {
			t.Fatalf("%s: offers %v after %d starts, %v", when, names, got, err)
		}
	}
	failStart := func() {
		t.Helper()
		change(func() {
			active, f.errors[procNetworkCreate] = 0, lv.Error{Code: uint32(lv.ErrInternalError), Message: "no dnsmasq"}
		})
		if err := c.prepareNetworks(t.Context(), []haven.Need{{Kind: NeedNetwork, Name: "nat"}}); !errors.Is(err, ErrNoNetwork) {
			t.Fatalf("the start returned %v", err)
		}
	}
	age := func() {
		c.mu.Lock()
		defer c.mu.Unlock()
		last := c.failedNetworks["nat"]
		last.at = last.at.Add(-networkRetry)
		c.failedNetworks["nat"] = last
	}

	expect("before a VM needs it", true, 0)
	failStart()
	expect("after a failure", false, 1)
	age()
	expect("much later", false, 2)
	expect("just after the retry", false, 2)
	change(func() { xml = "<network><dns enable='no'/></network>" })
	expect("redefined, and still broken", false, 3)
	change(func() { delete(f.errors, procNetworkCreate) })
	age()
	expect("repaired", true, 4)

	failStart()
	change(func() { active = 1 })
	expect("started by hand", true, 5)
	change(func() { active = 0 })
	expect("stopped by hand", true, 5)
}
