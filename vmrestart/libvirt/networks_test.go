package libvirt

import (
	"context"
	"errors"
	"testing"

	lv "github.com/digitalocean/go-libvirt"

	"github.com/haven-ha/haven/vmrestart/libvirt/libvirttest"
)

// The procedures for networks (remote_protocol.x).
const (
	procNetworkCreate   = 39
	procNetworkXML      = 43
	procNetworkLookup   = 46
	procNetworkIsActive = 152
)

func TestFailedNetworkIsOfferedOnlyOnceItStarts(t *testing.T) {
	f := libvirttest.NewFake(t)
	c := newClient(t, f)
	change := func(edit func()) {
		f.Mu.Lock()
		defer f.Mu.Unlock()
		edit()
	}
	active, xml := uint32(0), "<network/>"
	putNetwork := func(b []byte) []byte { return append(libvirttest.PutString(b, "nat"), make([]byte, 16)...) }
	change(func() {
		f.More = map[uint32]func([]byte) []byte{
			libvirttest.ProcNetworks: func([]byte) []byte { return libvirttest.Put32(putNetwork(libvirttest.Put32(nil, 1)), 1) },
			procNetworkLookup:        func([]byte) []byte { return putNetwork(nil) },
			procNetworkIsActive:      func([]byte) []byte { return libvirttest.Put32(nil, active) },
			procNetworkXML:           func([]byte) []byte { return libvirttest.PutString(nil, xml) },
			procNetworkCreate:        func([]byte) []byte { active = 1; return nil },
		}
	})
	expect := func(when string, offered bool, starts int) {
		t.Helper()
		names, err := call(t.Context(), c.slowCalls, "list", func(_ context.Context, l *lv.Libvirt) ([]string, error) { return c.usableNetworks(l) })
		if got := f.Count(procNetworkCreate); err != nil || (len(names) == 1) != offered || got != starts {
			t.Fatalf("%s: offers %v after %d starts, %v", when, names, got, err)
		}
	}
	failStart := func() {
		t.Helper()
		change(func() {
			active, f.Errors[procNetworkCreate] = 0, lv.Error{Code: uint32(lv.ErrInternalError), Message: "no dnsmasq"}
		})
		if err := c.PrepareNetworks(t.Context(), []string{"nat"}); !errors.Is(err, ErrNoNetwork) {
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
	change(func() { delete(f.Errors, procNetworkCreate) })
	age()
	expect("repaired", true, 4)

	failStart()
	change(func() { active = 1 })
	expect("started by hand", true, 5)
	change(func() { active = 0 })
	expect("stopped by hand", true, 5)
}
