package departures

import (
	"os"
	"strings"
	"testing"

	"github.com/haven-ha/haven"
)

func TestDepartureFile(t *testing.T) {
	f, want := In(t.TempDir()), haven.Departures{7, 1 << 31}
	if got, err := f.Load(); err != nil || got != (haven.Departures{}) {
		t.Errorf("a missing file gives %v, %v", got, err)
	}
	if err := f.Save(want); err != nil {
		t.Fatal(err)
	}
	if got, err := f.Load(); err != nil || got != want {
		t.Errorf("got %v, %v, want %v", got, err, want)
	}
	for content, why := range map[string]string{"{": "is damaged", `{"version":2}`: "has version 2"} {
		if err := os.WriteFile(string(f), []byte(content), 0o600); err != nil {
			t.Fatal(err)
		}
		if _, err := f.Load(); err == nil || !strings.Contains(err.Error(), why) {
			t.Errorf("%s gives %v, want %q", content, err, why)
		}
	}
}
