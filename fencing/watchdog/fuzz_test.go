package watchdog

import (
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/haven-ha/haven"
)

// FuzzRecord: whatever the file of an earlier process holds, its reader says which file
// is bad, or gives what can be written and read again; and the keeper bears it.
func FuzzRecord(f *testing.F) {
	dir := f.TempDir()
	whole := File(filepath.Join(dir, "whole"))
	if err := whole.Save(Record{
		Boot: "b1", PID: 7, Started: 9, Armed: true, Device: "/dev/watchdog0", Silence: 10 * time.Second, Timeout: 5 * time.Second, RequestedTimeout: 5 * time.Second, LastAlive: time.Minute,
		Guarantees: []haven.Watchdog{{Bound: 16 * time.Second, Stores: []string{"s1"}}},
	}); err != nil {
		f.Fatal(err)
	}
	text, err := os.ReadFile(string(whole))
	if err != nil {
		f.Fatal(err)
	}
	f.Add(text)
	f.Add([]byte(`{"boot":"b1","armed":true,"silence_ns":-1,"life_ns":9223372036854775807}`))
	f.Add([]byte(`[]`))
	f.Fuzz(func(t *testing.T, data []byte) {
		file := File(filepath.Join(t.TempDir(), "watchdog"))
		if err := os.WriteFile(string(file), data, 0o600); err != nil {
			t.Fatal(err)
		}
		r, err := file.Load("b1")
		if err != nil {
			if !strings.Contains(err.Error(), string(file)) {
				t.Fatalf("%v does not name the file", err)
			}
			return
		}
		if r.Boot != "" && r.Boot != "b1" {
			t.Fatalf("a record of boot %q was taken", r.Boot)
		}
		if err := file.Save(r); err != nil {
			t.Fatal(err)
		}
		if again, err := file.Load("b1"); err != nil || !reflect.DeepEqual(again, r) {
			t.Fatalf("%+v became %+v, %v", r, again, err)
		}
		k := NewKeeper(time.Hour, &Terms{Device: "/dev/watchdog", Timeout: 5 * time.Second, Silence: 10 * time.Second}, Record{Boot: "b1", PID: 8}, r)
		for i := range 5 {
			k.Step(time.Hour+time.Duration(i)*time.Second, Input{})
		}
	})
}
