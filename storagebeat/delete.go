package storagebeat

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
)

// Deleter is a Backend that can undo Init.
type Deleter interface {
	// Delete removes the store and nothing else. It fails with ErrForeign unless the store has this identity.
	Delete(ctx context.Context, id Identity) error
}

// Delete removes the store if it has this identity. The caller makes sure that no cluster uses it.
func (c *Child) Delete(ctx context.Context, id Identity) error {
	_, err := c.runOperation(ctx, request{Op: opDelete, Store: &id})
	return err
}

func deleteStore(ctx context.Context, store Backend, id *Identity) error {
	if d, ok := store.(Deleter); ok && id != nil {
		return d.Delete(ctx, *id)
	}
	return errors.New("this type of store can be deleted only with the storage's own tools")
}

// Delete implements Deleter. The identity goes last, so that an interrupted call can be repeated.
func (d *dirStore) Delete(ctx context.Context, id Identity) error {
	found, err := readIdentity(d.path)
	if err = errors.Join(err, ctx.Err()); err != nil {
		return err
	}
	if found != id {
		return fmt.Errorf("delete store: %w", ErrForeign)
	}
	d.closeFiles()
	if err := removeHeartbeats(d.path); err != nil {
		return err
	}
	if err := os.Remove(filepath.Join(d.path, identityName)); err != nil {
		return fmt.Errorf("delete store: %w", err)
	}
	// The directories stay if they hold other files, or if the NFS server's administrator made them.
	_ = os.Remove(filepath.Join(d.path, heartbeatDir))
	_ = os.Remove(d.path)
	return nil
}
