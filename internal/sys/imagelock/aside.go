package imagelock

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"syscall"
)

// AsideSuffix ends the name of an image that was set aside.
const AsideSuffix = ".haven-replaced"

// SetAside renames the images that exist, each in place of the one that was set aside before it. If a QEMU has one
// of them open, it renames none and returns that one. It tests locks, so the warning of [UsageOf] applies.
func (f Files) SetAside(_ context.Context, paths []string) (inUse string, err error) {
	var found []string
	for _, path := range paths {
		usage, err := UsageOf(f.Root + path)
		switch {
		case errors.Is(err, fs.ErrNotExist):
		case err != nil:
			return "", err
		case usage.Read || usage.Written:
			return path, nil
		default:
			found = append(found, f.Root+path)
		}
	}
	for _, path := range found {
		if err := renameAside(path); err != nil {
			return "", fmt.Errorf("set an image aside: %w", err)
		}
	}
	return "", nil
}

func renameAside(path string) error {
	rename := func() error { return os.Rename(path, path+AsideSuffix) }
	denied := rename()
	if !errors.Is(denied, fs.ErrPermission) {
		return denied
	}
	info, err := os.Stat(path)
	if err != nil {
		return err
	}
	st, ok := info.Sys().(*syscall.Stat_t)
	if !ok {
		return denied
	}
	return asUser(int(st.Uid), int(st.Gid), rename) // With root_squash, only its owner may do it.
}
