package imagelock

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"syscall"

	"github.com/haven-ha/haven/internal/sys/blockio"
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
		if err := blockio.AsOwnerIfDenied(path, func() error { return os.Rename(path, path+AsideSuffix) }); err != nil {
			return "", fmt.Errorf("set an image aside: %w", err)
		}
	}
	return "", nil
}

// DeleteAside deletes what SetAside has made of these images, if anything.
func (f Files) DeleteAside(_ context.Context, paths []string) error {
	var errs []error
	for _, path := range paths {
		aside := f.Root + path + AsideSuffix
		if err := blockio.AsOwnerIfDenied(aside, func() error { return syscall.Unlink(aside) }); !errors.Is(err, fs.ErrNotExist) {
			errs = append(errs, err)
		}
	}
	return errors.Join(errs...)
}
