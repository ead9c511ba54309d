package block

import (
	"context"
	"errors"
	"fmt"

	"github.com/haven-ha/haven/internal/sys/blockio"
	"github.com/haven-ha/haven/storagebeat"
)

// Delete implements storagebeat.Deleter. It zeroes the store's area from the end, so that the header
// goes last and an interrupted call can be repeated.
func (s *store) Delete(ctx context.Context, id storagebeat.Identity) (err error) {
	s.closeDevices()
	d, err := blockio.OpenDevice(s.path, blockio.DeviceMode{Write: true, Exclusive: true, File: s.allowRegularFile})
	if err != nil {
		return fmt.Errorf("delete store: %w", err)
	}
	defer func() { err = errors.Join(err, d.Close()) }()
	h, err := readHeader(d)
	if err != nil {
		return err
	}
	if h.id != id {
		return fmt.Errorf("delete store: %w", storagebeat.ErrForeign)
	}
	zeros := blockio.Buffer(chunk)
	for end := h.usedSize(d); end > 0; end -= chunk {
		if err := ctx.Err(); err != nil {
			return err
		}
		at := max(0, end-chunk)
		if err := d.WriteAt(zeros[:end-at], at); err != nil {
			return fmt.Errorf("delete store: clear at %d: %w", at, err)
		}
	}
	return nil
}
