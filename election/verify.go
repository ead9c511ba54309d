package election

import (
	"fmt"
	"path/filepath"
	"runtime/debug"

	"go.etcd.io/bbolt"
)

// VerifyDir reads the whole Raft log in a directory of DirStorage, and returns an error if
// its pages are damaged. Call it before Open: there bbolt reads them in a goroutine of its
// own, where damage crashes the process. A file that cannot be opened is left to Open.
func VerifyDir(dir string) (err error) {
	path := filepath.Join(dir, "log.db")
	defer debug.SetPanicOnFault(debug.SetPanicOnFault(true)) // The file is memory-mapped, and may be truncated.
	defer func() {
		if cause := recover(); cause != nil {
			err = fmt.Errorf("the Raft log %s is damaged (%v)", path, cause)
		}
	}()
	db, err := bbolt.Open(path, 0o600, &bbolt.Options{ReadOnly: true, Timeout: lockTimeout})
	if err != nil {
		return nil
	}
	defer func() { _ = db.Close() }() // opened for reading
	return db.View(func(tx *bbolt.Tx) error {
		return tx.ForEach(func(_ []byte, b *bbolt.Bucket) error {
			return b.ForEach(func(_, _ []byte) error { return nil })
		})
	})
}
