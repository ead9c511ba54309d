package cluster

import (
	"bytes"
	"testing"
	"time"

	"github.com/haven-ha/haven"
)

// TestProclaim: a master is known before any gossip tells of it, an earlier one's word does
// not undo that, and the word alone does not last.
func TestProclaim(t *testing.T) {
	inBubble(t, 3, func(t *testing.T, l *lab) {
		a, b, c := l.start(l.config(1)), l.start(l.config(2)), l.start(l.config(3))
		waitFor(t, time.Minute, "all know all", func() bool { return len(a.Live())+len(b.Live())+len(c.Live()) == 9 })
		a.Proclaim(haven.Term{Generation: 1, Term: 5})
		waitFor(t, time.Second, "the master is known", func() bool { return b.Master() == "h1" && c.Master() == "h1" })
		b.Proclaim(haven.Term{Generation: 1, Term: 4})
		waitFor(t, 2*announcementTTL, "it is forgotten", func() bool {
			if c.Master() == "h2" {
				t.Fatal("an earlier master counts")
			}
			return c.Master() == ""
		})
	})
}

func FuzzDecodeProclamation(f *testing.F) {
	f.Add(masterAnnouncement{"kvm-01", haven.Term{Generation: 1, Term: 7}}.encode())
	f.Fuzz(func(t *testing.T, b []byte) {
		if p, err := decodeAnnouncement(b); err == nil && !bytes.Equal(p.encode(), b) {
			t.Fatalf("%x reads as %+v, which is written as %x", b, p, p.encode())
		}
	})
}
