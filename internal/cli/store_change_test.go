package cli

import (
	"fmt"
	"strings"
	"testing"

	"github.com/haven-ha/haven/internal/config"
)

func TestWithoutStore(t *testing.T) {
	const nfs2, ceph = "{name: nfs2, type: dir, path: /b}", "{name: ceph, type: rados, pool: p}"
	for _, c := range []struct {
		store, host, durable string // besides nfs1 and two hosts
		force                bool
		refusal, wantDurable string
	}{
		{refusal: "nfs1 is the last store, without"},
		{store: ceph, refusal: "third voter"},
		{store: ceph, force: true},
		{store: ceph, host: "c: {address: 10.0.0.3}"},
		{store: nfs2, durable: "nfs2", wantDurable: "[nfs2]"},
	} {
		s, err := config.ParseSettings("test", fmt.Appendf(nil, `
hosts: {a: {address: 10.0.0.1}, b: {address: 10.0.0.2}, %s}
heartbeat: {stores: [{name: nfs1, type: dir, path: /a}, %s], durable_stores: [nfs1, %s]}`, c.host, c.store, c.durable))
		if err != nil {
			t.Fatal(err)
		}
		next, err := withoutStore(s, 0, c.force)
		if c.refusal != "" {
			if !strings.Contains(fmt.Sprint(err), c.refusal) {
				t.Errorf("%+v: got %v", c, err)
			}
			continue
		}
		if err == nil {
			next, err = s.Apply(s.Diff(next)) // as the master does
		}
		if left := next.Stores(); err != nil || len(left) != 1 || left[0] != s.Stores()[1] || next["heartbeat.durable_stores"] != c.wantDurable {
			t.Errorf("%+v: got %v, %v", c, next, err)
		}
	}
}
