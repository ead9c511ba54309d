package libvirt

import (
	"context"
	"errors"
	"path/filepath"
	"time"

	lv "github.com/digitalocean/go-libvirt"

	"github.com/haven-ha/haven"
)

const (
	// volumePathTimeout bounds VolumePaths. It is short because it delays the fetching of a definition.
	volumePathTimeout = time.Second
	// storageQueryBackoff is how long storage queries are suspended after one went unanswered. Each query
	// to a hung pool blocks a worker of libvirtd (P8).
	storageQueryBackoff = 10 * time.Minute
)

// VolumePaths returns the paths of volumes in this host's storage pools. It omits volumes without a
// path, such as those on RBD, and missing volumes, whose VM cannot start anywhere.
func (c *Client) VolumePaths(ctx context.Context, volumes []Volume) ([]string, error) {
	const op = "find volumes"
	ctx, cancel := context.WithTimeout(ctx, volumePathTimeout)
	defer cancel()
	paths, err := QueryStorage(ctx, c, op, func(l *lv.Libvirt) ([]string, error) {
		var all []string
		for _, v := range volumes {
			path, err := VolumePath(l, v)
			if err != nil && !FromLibvirt(err) {
				return nil, err
			}
			if filepath.IsAbs(path) {
				all = append(all, path)
			}
		}
		return all, nil
	})
	if err != nil {
		return nil, WrapCallError(op, err)
	}
	return paths, nil
}

// QueryStorage runs a query of libvirt's storage driver. After a query that is still
// unanswered when its caller leaves, further ones fail at once: until the answer
// arrives, or for storageQueryBackoff.
func QueryStorage[T any](ctx context.Context, c *Client, op string, fn func(*lv.Libvirt) (T, error)) (T, error) {
	var none T
	c.mu.Lock()
	early := time.Now().Before(c.storageQueriesResumeAt)
	c.mu.Unlock()
	if early {
		return none, &Error{Op: op, Kind: haven.ErrUnavailable, Err: errors.New("the storage driver has not answered an earlier query")}
	}
	var waiting, blocked bool // guarded by c.mu
	value, err := call(ctx, c.slowCalls, op, func(ctx context.Context, l *lv.Libvirt) (T, error) {
		begun := time.Now()
		c.mu.Lock()
		waiting = ctx.Err() == nil
		wanted := waiting
		c.mu.Unlock()
		if !wanted {
			return none, ctx.Err()
		}
		value, err := fn(l)
		c.mu.Lock()
		defer c.mu.Unlock()
		// After ReadHold the client has closed the connection, and libvirt's worker still hangs.
		if waiting = false; blocked && (err == nil || FromLibvirt(err) || time.Since(begun) < c.opts.ReadHold/2) {
			c.storageQueriesResumeAt = time.Time{}
		}
		return value, err
	})
	c.mu.Lock()
	defer c.mu.Unlock()
	if waiting {
		blocked, c.storageQueriesResumeAt = true, time.Now().Add(storageQueryBackoff)
	}
	return value, err
}

// VolumePath asks libvirt for the path of a volume.
func VolumePath(l *lv.Libvirt, v Volume) (string, error) {
	pool, err := l.StoragePoolLookupByName(v.Pool)
	if err != nil {
		return "", err
	}
	vol, err := l.StorageVolLookupByName(pool, v.Name)
	if err != nil {
		return "", err
	}
	return l.StorageVolGetPath(vol)
}
