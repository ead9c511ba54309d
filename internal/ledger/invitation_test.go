package ledger

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/haven-ha/haven"
)

func inviteHash(n int) string { return fmt.Sprintf("%064x", n) }

func invite(host haven.HostID, n int) InviteHost {
	return InviteHost{Invitation{Host: host, Hash: inviteHash(n), By: "op", At: stamp, Until: stamp.Add(time.Hour)}}
}

func use(host haven.HostID, n int, key string) UseInvitation {
	return UseInvitation{Host: host, Hash: inviteHash(n), Key: key, At: stamp.Add(time.Minute)}
}

func joinable(t *testing.T) *State {
	t.Helper()
	s := New("")
	s.Level = joinLevel
	mustApply(t, s, Found{Cluster: "prod", Generation: 1, By: "op", At: stamp})
	return s
}

func TestInvitationWorksOnce(t *testing.T) {
	late, again := use("n", 1, "k"), use("n", 1, "k")
	late.At, again.At = stamp.Add(time.Hour), stamp.Add(2*time.Minute)
	used, withdrawn := use("n", 1, "k"), WithdrawJoin(use("n", 1, "k"))
	for name, tc := range map[string]struct {
		before []Command
		last   Command
		want   string // in the error; empty if it is accepted
	}{
		"first use":                 {nil, used, ""},
		"the same entry twice":      {[]Command{used}, used, ""},
		"second use":                {[]Command{used}, again, "used already"},
		"another key":               {[]Command{used}, use("n", 1, "x"), "used already"},
		"a late copy of the invite": {[]Command{used, invite("n", 1)}, use("n", 1, "x"), "used already"},
		"expired":                   {nil, late, "expired"},
		"another host":              {nil, use("m", 1, "k"), "revoked or replaced"},
		"replaced":                  {[]Command{invite("n", 2)}, used, "revoked or replaced"},
		"revoked":                   {[]Command{RevokeInvitation{Host: "n", Hash: inviteHash(1), By: "op"}}, used, "revoked or replaced"},
		"an older one was revoked":  {[]Command{RevokeInvitation{Host: "n", Hash: inviteHash(2), By: "op"}}, used, ""},
		"invited again":             {[]Command{used, invite("n", 2)}, use("n", 2, "x"), ""},
		"withdrawn, same key":       {[]Command{used, withdrawn}, again, ""},
		"withdrawn, another key":    {[]Command{used, withdrawn}, use("n", 1, "x"), "used already"},
		"withdrawn by another key":  {[]Command{used}, WithdrawJoin(use("n", 1, "x")), "has not joined"},
	} {
		s := joinable(t)
		for _, c := range append([]Command{invite("n", 1)}, tc.before...) {
			mustApply(t, s, c)
		}
		if err := s.Apply(tc.last, pos); (err == nil) != (tc.want == "") || err != nil && !strings.Contains(err.Error(), tc.want) {
			t.Errorf("%s: got %v, want %q", name, err, tc.want)
		}
	}
}

func TestInvitationsAreBounded(t *testing.T) {
	s := joinable(t)
	for i := range MaxInvitations {
		mustApply(t, s, invite(haven.HostID(fmt.Sprint("h", i)), i))
	}
	if err := s.Apply(invite("more", 5000), pos); err == nil {
		t.Fatal("an invitation above the limit was accepted")
	}
	mustApply(t, s, invite("h1", 5001))
	mustApply(t, s, use("h0", 0, "k"))
	mustApply(t, s, invite("more", 5000))
	next := invite("next", 5002)
	next.At, next.Until = stamp.Add(2*keepInvitations), stamp.Add(3*keepInvitations)
	if mustApply(t, s, next); len(s.Invitations) != 1 {
		t.Errorf("%d invitations are left, want only the newest", len(s.Invitations))
	}
}

func TestRestoreRevivesNoInvitation(t *testing.T) {
	for _, ledgerLost := range []bool{false, true} {
		backup, r := joinable(t), Renewal{By: "op", At: stamp}
		mustApply(t, backup, invite("n", 1))
		mustApply(t, backup, SetSigner{Signer{Chain: "old", Sealed: []byte("k"), By: "op"}})
		want := "old"
		if !ledgerLost {
			r.CurrentLedger, want = joinable(t), "new"
			mustApply(t, r.CurrentLedger, SetSigner{Signer{Chain: "new", Sealed: []byte("k"), By: "op"}})
		}
		if err := backup.Renew(r); err != nil {
			t.Fatal(err)
		}
		if err := backup.Apply(use("n", 1, "k"), pos); err == nil {
			t.Errorf("ledger lost %v: an invitation from the backup was accepted", ledgerLost)
		}
		if backup.Signer.Chain != want {
			t.Errorf("ledger lost %v: signer %q, want %q", ledgerLost, backup.Signer.Chain, want)
		}
	}
}
