package agent

import (
	"bytes"
	"encoding/base64"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/haven-ha/haven/internal/agent/keyring"
)

// FuzzGossipKeys: keys that were read are keys, and no error tells one.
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
		keys, err := keyring.LoadGossipKeys(path)
		if err != nil {
			if !strings.Contains(err.Error(), path) {
				t.Errorf("%v does not name the file", err)
			}
			for line := range strings.Lines(string(data)) {
				if line = strings.TrimSpace(line); len(line) > 16 && strings.Contains(err.Error(), line) && !strings.Contains(path, line) {
					t.Errorf("%v tells what is in the file", err)
				}
			}
			return
		}
		for _, k := range keys {
			if len(k) != 16 && len(k) != 24 && len(k) != 32 {
				t.Errorf("a key of %d octets", len(k))
			}
		}
	})
}
