package system

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/haven-ha/haven/internal/daemon/service"
	"github.com/haven-ha/haven/internal/sys/fileid"
)

// Each start increments the incarnation. A lost file gives a new identity, but a damaged file is an error.
func TestIdentityPersistsAndCountsStarts(t *testing.T) {
	dir := t.TempDir()
	state, n, err := OpenIdentity(dir, "a")
	if err != nil || state == "" || n != 1 {
		t.Fatalf("first start: %q %d %v", state, n, err)
	}
	again, n, err := OpenIdentity(dir, "a")
	if err != nil || again != state || n != 2 {
		t.Fatalf("second start: %q %d %v", again, n, err)
	}
	path := filepath.Join(dir, "identity.json")
	// A start that was killed in the middle leaves its new file behind.
	if err := os.WriteFile(path+".new", []byte("{\"sta"), 0o600); err != nil {
		t.Fatal(err)
	}
	if again, n, err = OpenIdentity(dir, "a"); err != nil || again != state || n != 3 {
		t.Fatalf("after a start that was killed: %q %d %v", again, n, err)
	}
	for _, damaged := range []string{"", "{", "{}", "null", `{"state":"","incarnation":9}`} {
		if err := os.WriteFile(path, []byte(damaged), 0o600); err != nil {
			t.Fatal(err)
		}
		if got, _, err := OpenIdentity(dir, "a"); err == nil {
			t.Errorf("a file that holds %q gave the identity %q", damaged, got)
		}
	}
	if err := os.Remove(path); err != nil {
		t.Fatal(err)
	}
	if other, n, err := OpenIdentity(dir, "a"); err != nil || other == state || n != 1 {
		t.Errorf("a lost directory: %q %d %v", other, n, err)
	}
}

func TestDataDirectoryCanBeLockedOnlyOnce(t *testing.T) {
	dir := t.TempDir()
	unlock, err := lockDir(dir)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := lockDir(dir); err == nil {
		t.Fatal("locked twice")
	}
	if err := unlock(); err != nil {
		t.Fatal(err)
	}
	if unlock, err = lockDir(dir); err != nil {
		t.Fatalf("after the unlock: %v", err)
	}
	if err := unlock(); err != nil {
		t.Error(err)
	}
}

func TestSystemUUIDIsEmptyUnlessValid(t *testing.T) {
	dir := t.TempDir()
	for text, want := range map[string]string{"A1234567-89AB-CDEF-A123-456789ABCD01\n": "a1234567-89ab-cdef-a123-456789abcd01", "Not Settable\n": "", "": ""} {
		path := filepath.Join(dir, "uuid")
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		if got := service.SystemUUID(path); got != want {
			t.Errorf("%q: %q", text, got)
		}
	}
	if got := service.SystemUUID(filepath.Join(dir, "absent")); got != "" {
		t.Errorf("absent: %q", got)
	}
}

func TestHelperReadsTheAgentsStateID(t *testing.T) {
	dir := t.TempDir()
	if got := service.StateID(dir); got != "" {
		t.Errorf("an empty data directory has the state ID %q", got)
	}
	state, _, err := OpenIdentity(dir, "a")
	if got := service.StateID(dir); err != nil || got != state {
		t.Errorf("state ID %q, want %q: %v", got, state, err)
	}
}

func TestSharedDataDirectoryServesOneHost(t *testing.T) {
	dir := t.TempDir()
	const disk = "1 0 8:1 / / rw - ext4 /dev/sda1 rw\n"
	local, shared := fileid.ParseMounts(disk), fileid.ParseMounts(disk+"2 1 0:40 / "+dir+" rw - nfs4 nas:/haven rw\n")
	if err := refuseOtherHostsDir(shared, dir, "a"); err != nil {
		t.Errorf("an empty directory: %v", err)
	}
	if _, _, err := OpenIdentity(dir, "a"); err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(refuseOtherHostsDir(shared, dir, "a"), refuseOtherHostsDir(local, dir, "b")); err != nil {
		t.Errorf("its own directory, or a local one: %v", err)
	}
	if err := refuseOtherHostsDir(shared, dir, "b"); err == nil || !strings.Contains(err.Error(), "belongs to host a") {
		t.Errorf("another host's directory: %v", err)
	}
}
