package pki_test

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/haven-ha/haven/internal/pki"
)

func TestRevocationCoversOnlyItsCertificates(t *testing.T) {
	now := time.Now()
	id := pki.CertificateID{Name: "maria", Key: "k", Issued: now}
	for r, want := range map[pki.Revocation]bool{
		{Name: "maria", At: now}:                           true,
		{Name: "maria", At: now.Add(-time.Second)}:         false,
		{Name: "bob", At: now}:                             false,
		{Name: "maria", At: now, HostOnly: true}:           false,
		{Name: "maria", At: now.Add(-time.Hour), Key: "k"}: true,
		{Name: "maria", At: now, Key: "other"}:             false,
		{Name: "bob", At: now, Key: "k"}:                   false,
	} {
		if r.Covers(id) != want {
			t.Errorf("%+v: want %t", r, want)
		}
	}
}

func TestFullListDropsWhatExpiresFirst(t *testing.T) {
	now := time.Now()
	var full pki.Revocations
	for i := range pki.MaxRevocations {
		full = append(full, pki.Revocation{Name: fmt.Sprint(i), At: now, Until: now.AddDate(0, 0, 1+i)})
	}
	next := pki.Revocation{Name: "maria", At: now, Until: now.AddDate(1, 0, 0)}
	if full.HasRoom(next) {
		t.Error("there is room although no entry has expired")
	}
	next.At = now.AddDate(0, 0, 2)
	if !full.HasRoom(next) {
		t.Error("an expired entry makes no room")
	}
	more := pki.Revocations{next, {Name: "7", At: next.At, Until: now}}
	merged := full.Merge(more)
	if len(merged) != pki.MaxRevocations || !slices.Equal(merged, more.Merge(full)) || !slices.Equal(merged, merged.Merge(full)) {
		t.Error("two hosts would not arrive at the same list")
	}
	for name, want := range map[string]bool{"0": false, "1": true, "7": true, "maria": true} {
		if err := merged.Check(pki.CertificateID{Name: name, Issued: now}); (err != nil) != want {
			t.Errorf("%s: %v", name, err)
		}
	}
}
