package libvirt

import (
	"testing"
	"time"
)

func TestCloseIsAnnouncedToLibvirtd(t *testing.T) {
	const procConnectClose = 2
	f := newFake(t, running(1))
	c := newClient(t, f)
	if _, err := c.Definition(t.Context(), vmNumber(1)); err != nil {
		t.Fatal(err)
	}
	announced, release := f.hang(procConnectClose)
	defer release()
	c.Close() // It returns although libvirtd does not answer.
	select {
	case <-announced:
	case <-time.After(10 * time.Second):
		t.Error("the connection ended unannounced")
	}
}
