package libvirt

import (
	"testing"
	"time"

	"github.com/haven-ha/haven/vmrestart/libvirt/libvirttest"
)

func TestCloseIsAnnouncedToLibvirtd(t *testing.T) {
	const procConnectClose = 2
	f := libvirttest.NewFake(t, libvirttest.Running(1))
	c := newClient(t, f)
	if _, err := c.Definition(t.Context(), libvirttest.VMNumber(1)); err != nil {
		t.Fatal(err)
	}
	announced, release := f.Hang(procConnectClose)
	defer release()
	c.Close() // It returns although libvirtd does not answer.
	select {
	case <-announced:
	case <-time.After(10 * time.Second):
		t.Error("the connection ended unannounced")
	}
}
