package overview

import (
	"testing"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/api/peer"
	"github.com/haven-ha/haven/storagebeat"
)

func TestFailedStoreShowsItsCauseAndOneStep(t *testing.T) {
	const chain = "store cannot be read: open identity: open /mnt/nfs1/haven/identity: "
	for _, tt := range []struct{ why, cause string }{
		{chain + "stale file handle", "stale file handle"},
		{chain + "no such file or directory: " + storagebeat.ErrNoIdentity.Error(), "the store is not there, so its storage may not be mounted"},
		{"", "the host cannot read back its heartbeat"},
	} {
		got := reportedAccess([]peer.StoreView{{Store: "nfs1", OwnReadBack: haven.No, Why: tt.why}}, "nfs1", time.Second).Text
		if want := "Not working: " + tt.cause + ". Run on this host: haven store check nfs1"; got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}
