//go:build lab

package libvirt

import (
	"context"
	"testing"
	"time"
)

// Every change to a real VM shows in the very next poll, without any event. This checks Poll's assumptions about
// libvirt's files.
func TestLabNextPollShowsEveryChange(t *testing.T) {
	d := startDaemon(t)
	c := d.client("qemu:///session", func(o *Options) { o.DefinitionAge = time.Hour })
	ctx := t.Context()
	id, xml := d.Guest(1)
	t.Cleanup(func() { _ = c.Destroy(context.WithoutCancel(ctx), id) })
	if err := c.Start(ctx, id, xml, StartOptions{}); err != nil {
		t.Fatal(err)
	}
	again := time.NewTicker(100 * time.Millisecond)
	defer again.Stop()
	for _, command := range [][]string{
		{"suspend", "vm1"},
		{"resume", "vm1"},
		{"autostart", "vm1"},
		{"autostart", "--disable", "vm1"},
		{"desc", "vm1", "--config", "new"},
		{"managedsave", "vm1"},
		{"managedsave-remove", "vm1"},
		{"start", "vm1"},
		{"destroy", "vm1"},
		{"undefine", "vm1"},
	} {
		for limit := time.Now().Add(time.Minute); c.polled.Load() == nil; <-again.C {
			if inv, err := c.Poll(ctx); err != nil || time.Now().After(limit) {
				t.Fatalf("before %s no inventory is kept: %+v, %v", command, inv, err)
			}
		}
		before, _ := c.polled.Load().inv.Find(id)
		d.Virsh(command...)
		inv, err := c.Poll(ctx)
		if now, _ := inv.Find(id); err != nil || now == before {
			t.Errorf("after %s: %+v, %v", command, now, err)
		}
	}
}
