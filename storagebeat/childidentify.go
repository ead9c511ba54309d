package storagebeat

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
)

// Identify returns a string that hosts can compare to find out whether they see the same file, directory
// or block device at an absolute path. It opens nothing and does not touch the store. A hung file hangs
// this child: do not use the one that writes heartbeats.
func (c *Child) Identify(ctx context.Context, path string) (string, error) {
	if !filepath.IsAbs(path) {
		return "", fmt.Errorf("identify %q: path is not absolute", path)
	}
	resp, err := c.runOperation(ctx, request{Op: opIdentify, Path: path})
	if err != nil {
		return "", err
	}
	if resp.FileID == "" {
		return "", errors.New("answer without a file identity")
	}
	return resp.FileID, nil
}
