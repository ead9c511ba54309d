package backup

import (
	"bytes"
	"errors"
	"strings"
	"testing"
	"time"
)

// TestDamage: a backup is read as it was written, and not at all when any octet of it is
// another one, or missing.
func TestDamage(t *testing.T) {
	h := Header{Cluster: "prod-a", Generation: 2, Index: 99, Term: 7, Hosts: 3, VMs: 12, TakenBy: "kvm-01", TakenAt: time.Unix(1_800_000_000, 5)}
	data, err := Write(h, []byte("the ledger\n\nis binary"))
	if err != nil {
		t.Fatal(err)
	}
	got, ledger, err := Read(data)
	if err != nil || string(ledger) != "the ledger\n\nis binary" || got.Cluster != "prod-a" || got.Generation != 2 || got.VMs != 12 || !got.TakenAt.Equal(time.Unix(1_800_000_000, 0)) {
		t.Errorf("%+v, %q, %v", got, ledger, err)
	}
	for i := range data {
		for name, bad := range map[string][]byte{"cut": data[:i], "changed": append(append(bytes.Clone(data[:i]), data[i]^1), data[i+1:]...)} {
			if _, _, err := Read(bad); !errors.Is(err, ErrBad) {
				t.Errorf("%s at %d: %v", name, i, err)
			}
		}
	}
	newer := bytes.Replace(data, []byte(`"version":1`), []byte(`"version":9`), 1)
	if _, _, err := Read(newer); err == nil || !strings.Contains(err.Error(), "version 9") {
		t.Error(err)
	}
}

func FuzzRead(f *testing.F) {
	data, err := Write(Header{Cluster: "c"}, []byte("x"))
	if err != nil {
		f.Fatal(err)
	}
	f.Add(data)
	f.Add([]byte("{}\n"))
	f.Fuzz(func(t *testing.T, data []byte) {
		h, ledger, err := Read(data)
		if err != nil {
			return
		}
		again, err := Write(h, ledger)
		if err != nil {
			t.Fatal(err)
		}
		if _, same, err := Read(again); err != nil || !bytes.Equal(same, ledger) {
			t.Errorf("%v", err)
		}
	})
}
