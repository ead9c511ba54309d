// Package atomicfile writes files so that a reader sees either the old content or all of the new.
// The data goes into a temporary file in the same directory, which then gets the final name.
package atomicfile

import (
	"cmp"
	"crypto/rand"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
)

// Sync says what is on disk when a write returns.
type Sync int

// The degrees of durability.
const (
	SyncAll     Sync = iota // the content and the name
	SyncContent             // the name needs a later SyncDir
	SyncNothing
)

// Options vary a write. The zero value behaves as [Write].
type Options struct {
	// TempPrefix gives the temporary file a random name with this prefix, so writers may run concurrently.
	TempPrefix string
	// TempSuffix is otherwise appended to the path, instead of ".new". With a prefix or a suffix, the
	// temporary file is always created afresh, so a symbolic link of that name is never followed.
	TempSuffix string
	// Perm is the mode before the umask. The default is 0600.
	Perm fs.FileMode
	// Prepare may set the owner and the exact mode before the file gets its name.
	Prepare func(*os.File) error
	// KeepExisting makes the write fail with fs.ErrExist if the path exists.
	KeepExisting bool
	Sync         Sync
}

// Write durably replaces a file with one of mode 0600. Writes to one path must not overlap.
// After an error the file may have either the old or the new content.
func Write(path string, data []byte) error { return WriteWith(path, data, Options{}) }

// WriteWith is Write with options.
func WriteWith(path string, data []byte, o Options) error {
	f, err := o.createTemp(path)
	if err != nil {
		return err
	}
	publish := os.Rename
	if o.KeepExisting {
		publish = os.Link
	}
	if err = errors.Join(o.fill(f, data), f.Close()); err == nil {
		err = publish(f.Name(), path)
	}
	if err != nil || o.KeepExisting {
		if removeErr := os.Remove(f.Name()); !errors.Is(removeErr, fs.ErrNotExist) {
			err = cmp.Or(err, removeErr)
		}
	}
	if err != nil || o.Sync != SyncAll {
		return err
	}
	return SyncDir(filepath.Dir(path))
}

func (o Options) createTemp(path string) (*os.File, error) {
	name, flag := path+".new", os.O_TRUNC
	switch {
	case o.TempPrefix != "":
		name, flag = filepath.Join(filepath.Dir(path), o.TempPrefix+rand.Text()), os.O_EXCL
	case o.TempSuffix != "":
		name, flag = path+o.TempSuffix, os.O_EXCL
		_ = os.Remove(name) // A crash may have left it. If it stays, OpenFile fails.
	}
	return os.OpenFile(name, os.O_WRONLY|os.O_CREATE|flag, cmp.Or(o.Perm, 0o600))
}

func (o Options) fill(f *os.File, data []byte) error {
	_, err := f.Write(data)
	if err == nil && o.Prepare != nil {
		err = o.Prepare(f)
	}
	if err == nil && o.Sync != SyncNothing {
		err = f.Sync()
	}
	return err
}

// SyncDir makes new, renamed and deleted names in a directory survive a crash.
func SyncDir(path string) error {
	dir, err := os.Open(path)
	if err != nil {
		return err
	}
	return cmp.Or(dir.Sync(), dir.Close())
}
