package detector

import (
	"testing"
	"time"

	"github.com/haven-ha/haven"
)

func TestStoreWithoutAHostsRecordLeavesTheVerdictToTheOthers(t *testing.T) {
	for name, tt := range map[string]struct {
		change func(*Heartbeat)
		want   haven.Verdict
	}{
		"one of two stores has no record": {func(b *Heartbeat) { b.Absent = b.Store == "nfs2" }, haven.VerdictFailed},
		"no store has a record":           {func(b *Heartbeat) { b.Absent = true }, haven.VerdictUnknown},
		"another reader has a record that it cannot evaluate": {func(b *Heartbeat) {
			if b.Store == "nfs2" {
				b.Absent, b.Moving = b.Reader == "a", haven.Unknown
			}
		}, haven.VerdictUnknown},
	} {
		t.Run(name, func(t *testing.T) {
			w := testWorld(t, func(w *world) {
				w.cfg.Stores = 2
				w.stores = append(w.stores, &worldStore{name: "nfs2", hung: map[haven.HostID]bool{}})
			})
			w.editInput = func(in *Input) {
				for i := range in.Hosts[2].Heartbeats {
					tt.change(&in.Hosts[2].Heartbeats[i])
				}
			}
			w.host("c").hung = true
			w.pass(15 * time.Second)
			if j := w.result("c"); j.Verdict != tt.want {
				t.Errorf("got %s (%s), want %s", j.Verdict, j.Why, tt.want)
			}
			checkReference(t, w.cfg, w.trace)
		})
	}
}
