package storagebeat

import (
	"context"
	"errors"

	"github.com/haven-ha/haven/internal/sys/imagechain"
)

// ImageChain is a disk image with its backing files and the overlays beside it.
type ImageChain = imagechain.Chain

// ReadImageChain examines the image of the given format at an absolute path. It does not touch the
// store. A hung file hangs this child: do not use the one that writes heartbeats.
func (c *Child) ReadImageChain(ctx context.Context, path, format string) (ImageChain, error) {
	resp, err := c.runOperation(ctx, request{Op: opImages, Path: path, Format: format})
	if err != nil {
		return ImageChain{}, err
	}
	if resp.Images.Path == "" {
		return ImageChain{}, errors.New("answer without an image")
	}
	return resp.Images, nil
}
