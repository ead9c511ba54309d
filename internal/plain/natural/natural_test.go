package natural

import (
	"cmp"
	"testing"
)

func TestOrder(t *testing.T) {
	sorted := []string{
		"", "9", "10", "DB", "db", "db1", "kvm", "kvm-02", "kvm-2", "kvm-2a", "kvm-10", "kvm-99999999999999999999",
		"kvm-100000000000000000000", "kvm-a", "r1n2", "r1n10", "r2n1", "r19", "r100", "Web1", "web2", "äa", "Äb", "Ö",
	}
	for i, a := range sorted {
		for j, b := range sorted {
			if got := Compare(a, b); got != cmp.Compare(i, j) {
				t.Errorf("Compare(%q, %q) = %d", a, b, got)
			}
		}
	}
}

func TestACommonPrefixIsNotCopied(t *testing.T) {
	if n := testing.AllocsPerRun(1, func() { Compare("Prod-Web-12", "Prod-Web-104") }); n > 0 {
		t.Errorf("%.0f allocations", n)
	}
}
