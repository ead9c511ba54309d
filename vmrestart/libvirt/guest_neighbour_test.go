package libvirt

import (
	"context"
	"testing"
	"time"

	lv "github.com/digitalocean/go-libvirt"
)

func TestHungGuestAgentsBlockNoQueryAboutAnotherVM(t *testing.T) {
	f := newFake(t, running(1), running(2), running(3))
	c := New(Options{Socket: f.socket, Host: "h1", Boot: "b1"})
	t.Cleanup(c.Close)
	asked := make(chan struct{})
	for n := 1; n <= 2; n++ {
		go func() {
			_, _ = askGuest(t.Context(), c, vmNumber(n), "ask guest agent", func(*lv.Libvirt, lv.Domain) (struct{}, error) {
				asked <- struct{}{}
				return <-t.Context().Done(), nil
			})
		}()
		<-asked
	}
	ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
	defer cancel()
	if _, err := c.activeDefinition(ctx, vmNumber(3)); err != nil {
		t.Error(err)
	}
}
