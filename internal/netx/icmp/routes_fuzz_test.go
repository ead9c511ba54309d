package icmp

import (
	"os"
	"path/filepath"
	"slices"
	"testing"
)

// FuzzRoutes: of any two tables of routes come addresses that can be asked, each once.
func FuzzRoutes(f *testing.F) {
	f.Add([]byte("Iface\tDestination\tGateway\tFlags\tRefCnt\tUse\tMetric\tMask\tMTU\tWindow\tIRTT\neth0\t00000000\t0100000A\t0003\t0\t0\t0\t00000000\t0\t0\t0\n"),
		[]byte("00000000000000000000000000000000 00 00000000000000000000000000000000 00 fe800000000000000000000000000001 00000400 00000001 00000000 00000003 eth0\n"))
	f.Add([]byte("eth0 00000000 00000000 0003 0 0 0 00000000"), []byte("\x00"))
	f.Fuzz(func(t *testing.T, four, six []byte) {
		dir := t.TempDir()
		file4, file6 := filepath.Join(dir, "route"), filepath.Join(dir, "ipv6_route")
		for path, data := range map[string][]byte{file4: four, file6: six} {
			if err := os.WriteFile(path, data, 0o600); err != nil {
				t.Fatal(err)
			}
		}
		all, err := gateways(file4, file6)
		if err != nil {
			t.Fatal(err)
		}
		for i, gw := range all {
			if !gw.IsValid() || gw.IsUnspecified() || slices.Contains(all[:i], gw) {
				t.Errorf("%v has no use as the gateway %d of %v", gw, i, all)
			}
		}
	})
}
