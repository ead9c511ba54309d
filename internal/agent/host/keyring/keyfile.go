package keyring

import (
	"bytes"
	"encoding/base64"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/haven-ha/haven/cluster"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/config"
	"github.com/haven-ha/haven/internal/sys/atomicfile"
	"github.com/haven-ha/haven/internal/sys/fileform"
)

// markedKey is a gossip key with its state in a rotation.
type markedKey struct {
	cluster.Key
	Mark client.KeyMark
}

// keyFile is the path of the gossip key file. It has one key per line, and the first one encrypts. A
// mark is a comment on the line before its key, so it survives copying.
type keyFile string

const markPrefix = "# haven: "

// credentialsDir is where systemd shows a service its credentials. They are read-only.
const credentialsDir = "/run/credentials/"

func (f keyFile) readOnly() bool { return strings.HasPrefix(string(f), credentialsDir) }

// Load returns the keys with their marks.
func (f keyFile) Load() ([]markedKey, error) {
	keys, err := LoadGossipKeys(string(f))
	if err != nil {
		return nil, err
	}
	data, err := os.ReadFile(string(f))
	if err != nil {
		return nil, fmt.Errorf("load gossip keys: %w", err)
	}
	text, err := fileform.Text(data)
	if err != nil {
		return nil, fmt.Errorf("load gossip keys: %s is %w", f, err)
	}
	marks, mark := map[string]client.KeyMark{}, client.KeyMark("")
	for line := range strings.FieldsFuncSeq(string(text), func(r rune) bool { return r == '\n' || r == '\r' }) {
		line = strings.TrimSpace(line)
		if m, ok := strings.CutPrefix(line, markPrefix); ok {
			mark = client.KeyMark(m)
		} else if line != "" && !strings.HasPrefix(line, "#") {
			marks[line], mark = mark, ""
		}
	}
	var all []markedKey
	for _, k := range keys {
		all = append(all, markedKey{k, marks[base64.StdEncoding.EncodeToString(k)]})
	}
	return all, nil
}

// Save replaces the file atomically. The new file has mode 0600 and the same owner.
func (f keyFile) Save(keys []markedKey) error {
	var text bytes.Buffer
	for _, k := range keys {
		if k.Mark != "" {
			fmt.Fprintf(&text, "%s%s\n", markPrefix, k.Mark)
		}
		fmt.Fprintln(&text, base64.StdEncoding.EncodeToString(k.Key))
	}
	path, err := filepath.EvalSymlinks(string(f)) // keep a symbolic link
	if err != nil {
		return fmt.Errorf("save gossip keys: %w", err)
	}
	keepOwner := func(next *os.File) error {
		var old unix.Stat_t
		if unix.Stat(path, &old) == nil {
			return next.Chown(int(old.Uid), int(old.Gid))
		}
		return nil
	}
	opts := atomicfile.Options{TempPrefix: ".haven-", Prepare: keepOwner, Sync: atomicfile.SyncContent}
	if err := atomicfile.WriteWith(path, text.Bytes(), opts); err != nil {
		return fmt.Errorf("save gossip keys: %w", err)
	}
	_ = atomicfile.SyncDir(filepath.Dir(path)) // Best effort: the new file is already in place.
	return nil
}

// LoadGossipKeys reads a key file: one key per line, each 16, 24 or 32 bytes in base64. The first one
// encrypts.
func LoadGossipKeys(path string) ([]cluster.Key, error) {
	read, _, err := config.LoadGossipKeys(path)
	if err != nil {
		return nil, fmt.Errorf("load gossip keys: %w", err)
	}
	keys := make([]cluster.Key, len(read))
	for i, k := range read {
		keys[i] = k
	}
	return keys, nil
}
