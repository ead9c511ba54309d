package libvirt

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	lv "github.com/digitalocean/go-libvirt"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/vmrestart"
	"github.com/haven-ha/haven/vmrestart/libvirt/libvirttest"
)

const (
	procPoolLookup   = 84
	procVolumeByName = 95
)

// poolFake has every pool, active and with every volume.
func poolFake(t *testing.T) (*libvirttest.Fake, Hypervisor) {
	f := libvirttest.NewFake(t)
	f.More = map[uint32]func([]byte) []byte{
		procPoolLookup:               func(name []byte) []byte { return append(name, make([]byte, 16)...) },
		libvirttest.ProcPoolIsActive: func([]byte) []byte { return libvirttest.Put32(nil, 1) },
		procVolumeByName: func([]byte) []byte {
			return libvirttest.PutString(libvirttest.PutString(libvirttest.PutString(nil, "p"), "v"), "key")
		},
	}
	return f, Hypervisor{Client: newClient(t, f, func(o *Options) { o.ConfigDir = t.TempDir() })}
}

func onPool(name string) []byte {
	return []byte(domainXML("<disk type='volume' device='disk'><source pool='" + name + "' volume='v'/></disk>"))
}

func TestVMWithoutPoolsNeedsNoPreparation(t *testing.T) {
	f, h := poolFake(t)
	if err := h.PreparePools(t.Context(), []byte(domainXML(virtioDisk("vda", "/srv/a.img", "")))); err != nil || f.Count(libvirttest.ProcOpen) != 0 {
		t.Errorf("%v after %d connections", err, f.Count(libvirttest.ProcOpen))
	}
}

// P8: a pool that hangs keeps one worker of libvirtd, and holds up neither other pools nor starts.
func TestHungPoolBlocksNothingElse(t *testing.T) {
	f, h := poolFake(t)
	entered, release := f.Hang(procVolumeByName)
	first, giveUp := context.WithCancel(t.Context())
	go func() { <-entered; giveUp() }()
	if err := h.PreparePools(first, onPool("hung")); !errors.Is(err, haven.ErrUnavailable) {
		t.Fatal(err)
	}
	f.Mu.Lock()
	delete(f.Hooks, procVolumeByName) // The call that has entered stays.
	f.Mu.Unlock()
	if err := h.PreparePools(shortContext(t), onPool("hung")); !errors.Is(err, haven.ErrUnavailable) {
		t.Errorf("while the first call is waited for: %v", err)
	}
	h.mu.Lock()
	call := h.preparing["hung"]
	call.deadline = time.Time{}
	h.preparing["hung"] = call
	h.mu.Unlock()
	if err := h.PreparePools(t.Context(), onPool("hung")); err == nil || !strings.Contains(err.Error(), "has not answered about storage pool hung") {
		t.Errorf("when it is overdue: %v", err)
	}
	if n := f.Count(procPoolLookup); n != 1 {
		t.Errorf("the pool was asked for %d times", n)
	}
	if err := h.PreparePools(t.Context(), onPool("other")); err != nil {
		t.Errorf("another pool: %v", err)
	}
	if got, err := h.Start(t.Context(), libvirttest.VMNumber(1), []byte(libvirttest.NumberedXML(1))); got != vmrestart.Started {
		t.Errorf("a start: %v, %v", got, err)
	}
	release()
	<-call.done
	if err := h.PreparePools(t.Context(), onPool("hung")); err != nil {
		t.Errorf("when it is back: %v", err)
	}
}

// virtqemud keeps a client's connection to virtstoraged for as long as the client's own.
func TestPreparePoolsSurvivesAStorageDaemonRestart(t *testing.T) {
	f, h := poolFake(t)
	if err := h.PreparePools(t.Context(), onPool("p")); err != nil {
		t.Fatal(err)
	}
	f.Fail(procPoolLookup, lv.ErrInternalError, "internal error: client socket is closed")
	f.Mu.Lock()
	f.Hooks[libvirttest.ProcOpen] = func() { f.Mu.Lock(); defer f.Mu.Unlock(); clear(f.Errors) }
	f.Mu.Unlock()
	if err := h.PreparePools(t.Context(), onPool("p")); err != nil {
		t.Error(err)
	}
}
