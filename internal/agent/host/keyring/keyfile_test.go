package keyring

import (
	"bytes"
	"encoding/base64"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/haven-ha/haven/cluster"
	"github.com/haven-ha/haven/internal/client"
)

// Keys and marks are read as they were written, only the owner can read the file, a symlink stays a symlink, and a
// starting agent loads the same keys.
func TestKeyFileRoundTrips(t *testing.T) {
	dir := t.TempDir()
	target, link := filepath.Join(dir, "real"), filepath.Join(dir, "gossip.key")
	one, two := cluster.Key(bytes.Repeat([]byte{1}, 32)), cluster.Key(bytes.Repeat([]byte{2}, 16))
	if err := os.WriteFile(target, []byte("# a remark\n"+base64.StdEncoding.EncodeToString(one)+"\n"), 0o644); err != nil {
		t.Fatal(err)
	}
	if err := os.Symlink(target, link); err != nil {
		t.Fatal(err)
	}
	f := keyFile(link)
	got, err := f.Load()
	if err != nil || len(got) != 1 || got[0].Mark != "" {
		t.Fatalf("%v, %v", got, err)
	}
	if err := f.Save([]markedKey{{Key: two}, {Key: one, Mark: client.KeyReplaced}}); err != nil {
		t.Fatal(err)
	}
	if got, err = f.Load(); err != nil || len(got) != 2 || got[0].ID() != two.ID() || got[0].Mark != "" || got[1].Mark != client.KeyReplaced {
		t.Errorf("%v, %v", got, err)
	}
	keys, err := LoadGossipKeys(link)
	if err != nil || len(keys) != 2 {
		t.Errorf("%v, %v", keys, err)
	}
	if info, err := os.Stat(target); err != nil || info.Mode().Perm() != 0o600 {
		t.Errorf("%v, %v", info, err)
	}
	if info, err := os.Lstat(link); err != nil || info.Mode().Type() != os.ModeSymlink {
		t.Errorf("%v, %v", info, err)
	}
	if left, err := filepath.Glob(filepath.Join(dir, ".haven-*")); err != nil || len(left) > 0 {
		t.Errorf("%v, %v", left, err)
	}
	if err := keyFile(filepath.Join(dir, "nowhere", "key")).Save(nil); err == nil {
		t.Error("saving into a missing directory succeeded")
	}
}

// Every key that loads has a valid length, and no error reveals a key.
func FuzzGossipKeys(f *testing.F) {
	key := base64.StdEncoding.EncodeToString(bytes.Repeat([]byte{7}, 32))
	f.Add([]byte("# new\n" + key + "\n\n" + key + "\r\n"))
	f.Add([]byte(key[:20]))
	f.Add([]byte("\x00"))
	f.Fuzz(func(t *testing.T, data []byte) {
		path := filepath.Join(t.TempDir(), "gossip.key")
		if err := os.WriteFile(path, data, 0o600); err != nil {
			t.Fatal(err)
		}
		keys, err := LoadGossipKeys(path)
		if err != nil {
			if !strings.Contains(err.Error(), path) {
				t.Errorf("%v does not name the file", err)
			}
			for line := range strings.Lines(string(data)) {
				if line = strings.TrimSpace(line); len(line) > 16 && strings.Contains(err.Error(), line) && !strings.Contains(path, line) {
					t.Errorf("the error reveals the file's content: %v", err)
				}
			}
			return
		}
		for _, k := range keys {
			if len(k) != 16 && len(k) != 24 && len(k) != 32 {
				t.Errorf("a key of %d bytes", len(k))
			}
		}
	})
}
