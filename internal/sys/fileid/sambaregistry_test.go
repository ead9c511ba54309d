package fileid

import (
	"bytes"
	"compress/gzip"
	"fmt"
	"io"
	"os"
	"strings"
	"testing"
	"testing/fstest"

	"github.com/haven-ha/haven/internal/testkit/must"
)

// The registry was written by "net conf" of Samba 4.17. Besides the share that is wanted, it has one on CephFS, and
// the remains of a deleted one.
func TestExportsInSambasRegistry(t *testing.T) {
	packed := must.Value(os.ReadFile("testdata/registry.tdb.gz"))(t)
	registry := must.Value(io.ReadAll(must.Value(gzip.NewReader(bytes.NewReader(packed)))(t)))(t)
	const found = "[{/haven-test/vms-ü true}]"
	for option, want := range map[string]string{
		"registry shares = Yes":     found,
		"include = registry":        found,
		"config backend = registry": found,
		"registry shares = no":      "[]",
	} {
		root := fstest.MapFS{
			"etc/samba/smb.conf":         {Data: []byte("[global]\n" + option + "\n")},
			"var/lib/samba/registry.tdb": {Data: registry},
		}
		if got := fmt.Sprint(ParseMounts(servedMounts).Exports(root)); got != want {
			t.Errorf("%s: got %s, want %s", option, got, want)
		}
	}
	for length := range 2000 { // The shares are within these bytes.
		if shares := registryShares(string(registry[:length])); strings.Contains(shares, "gone") {
			t.Fatalf("cut to %d bytes, it has the deleted share:\n%s", length, shares)
		}
	}
}
