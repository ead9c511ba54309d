package libvirt

import (
	"context"
	"testing"
	"time"

	lv "github.com/digitalocean/go-libvirt"

	"github.com/haven-ha/haven/vmrestart/libvirt/libvirttest"
)

func TestHungGuestAgentsBlockNoQueryAboutAnotherVM(t *testing.T) {
	f := libvirttest.NewFake(t, libvirttest.Running(1), libvirttest.Running(2), libvirttest.Running(3))
	c := New(Options{Socket: f.Socket, Host: "h1", Boot: "b1"})
	t.Cleanup(c.Close)
	asked := make(chan struct{})
	for n := 1; n <= 2; n++ {
		go func() {
			_, _ = askGuest(t.Context(), c, libvirttest.VMNumber(n), "ask guest agent", func(*lv.Libvirt, lv.Domain) (struct{}, error) {
				asked <- struct{}{}
				return <-t.Context().Done(), nil
			})
		}()
		<-asked
	}
	ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
	defer cancel()
	if _, err := c.ActiveDefinition(ctx, libvirttest.VMNumber(3)); err != nil {
		t.Error(err)
	}
}
