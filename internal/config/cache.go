package config

import (
	"bytes"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"

	"github.com/haven-ha/haven/internal/sys/atomicfile"
)

// cacheFormat is the format of the cache file. Added fields do not change it.
const cacheFormat = 1

// ErrCacheDamaged is returned when the cache file exists and cannot be used.
var ErrCacheDamaged = errors.New("the cached cluster settings are damaged")

// Cache is a host's copy of the newest settings that it has seen.
type Cache struct {
	Version    uint64 `json:"version"`
	Generation uint64 `json:"generation,omitempty"`
	// Seed marks the settings that "haven init" wrote, before a master has committed them.
	Seed     bool     `json:"seed,omitempty"`
	Settings Settings `json:"settings"`
	// Secrets holds the encrypted secrets by name; see OpenSecrets.
	Secrets map[string][]byte `json:"secrets,omitempty"`
}

// cacheFile is the on-disk form of a Cache. The checksum covers the content without white space.
type cacheFile struct {
	Format  int             `json:"format"`
	SHA256  string          `json:"sha256"`
	Content json.RawMessage `json:"content"`
}

// CachePath returns the path of the cache file in a data directory.
func CachePath(dataDir string) string { return filepath.Join(dataDir, "settings.json") }

// ReadCache reads the cache of a data directory. If there is none, the error is fs.ErrNotExist.
func ReadCache(dataDir string) (Cache, error) {
	path := CachePath(dataDir)
	data, err := os.ReadFile(path)
	if errors.Is(err, syscall.ENOTDIR) {
		err = fs.ErrNotExist
	}
	if err != nil {
		return Cache{}, fmt.Errorf("cannot read the cached cluster settings: %w", err)
	}
	var file cacheFile
	var c Cache
	switch {
	case json.Unmarshal(data, &file) != nil || file.Format < 1:
		return Cache{}, fmt.Errorf("%w: %s is cut short or not a settings cache", ErrCacheDamaged, path)
	case file.Format > cacheFormat:
		return Cache{}, fmt.Errorf("%s has format %d, which only a newer version of Haven reads", path, file.Format)
	case checksum(file.Content) != file.SHA256 || json.Unmarshal(file.Content, &c) != nil:
		return Cache{}, fmt.Errorf("%w: %s does not match its checksum", ErrCacheDamaged, path)
	}
	return c, nil
}

func checksum(content []byte) string {
	var compact bytes.Buffer
	_ = json.Compact(&compact, content) // Invalid JSON fails the checksum or the decoding later.
	sum := sha256.Sum256(compact.Bytes())
	return hex.EncodeToString(sum[:])
}

// EncodeCache returns the content of a cache file.
func EncodeCache(c Cache) []byte {
	content, err := json.Marshal(c)
	if err == nil {
		content, err = json.MarshalIndent(cacheFile{cacheFormat, checksum(content), content}, "", "  ")
	}
	if err != nil {
		panic(err) // A Cache has only types that always marshal.
	}
	return append(content, '\n')
}

// WriteCache replaces the cache of a data directory, which it creates if necessary. After a crash
// the file holds the old content or the new.
func WriteCache(dataDir string, c Cache) error {
	err := os.MkdirAll(dataDir, 0o700)
	if err == nil {
		err = replaceFile(CachePath(dataDir), EncodeCache(c))
	}
	if err != nil {
		return fmt.Errorf("cannot write the cached cluster settings: %w", err)
	}
	return nil
}

// replaceFile writes a file of mode 0600 atomically and durably.
func replaceFile(path string, data []byte) error {
	return atomicfile.WriteWith(path, data, atomicfile.Options{TempPrefix: "." + filepath.Base(path) + "-"})
}
