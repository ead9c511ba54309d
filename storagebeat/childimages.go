package storagebeat

import (
	"context"
	"errors"

	"github.com/haven-ha/haven/internal/sys/imagechain"
	"github.com/haven-ha/haven/internal/sys/imagelock"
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

// ImageUsage is what QEMU's locks say about a disk image.
type ImageUsage = imagelock.Usage

// ReadImageUsage is [imagelock.UsageOf], whose warning applies. A hung file hangs this child.
func (c *Child) ReadImageUsage(ctx context.Context, path string) (ImageUsage, error) {
	resp, err := c.runOperation(ctx, request{Op: opUsage, Path: path})
	if err != nil {
		return ImageUsage{}, err
	}
	return resp.Usage, nil
}
