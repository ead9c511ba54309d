package storagebeat

import (
	"bytes"
	"context"
	"encoding/gob"

	"github.com/haven-ha/haven/internal/sys/imagechain"
)

// ListImages is [imagechain.List]. A hung directory hangs this child.
func (c *Child) ListImages(ctx context.Context, dir string) ([]string, error) {
	resp, err := c.runOperation(ctx, request{Op: opList, Path: dir})
	if err != nil {
		return nil, err
	}
	return decodeRecords[[]string](resp.records)
}

func listImages(dir string) ([]byte, error) {
	names, err := imagechain.List(dir)
	if err != nil {
		return nil, err
	}
	return encodeRecords(names)
}

// ExamineImages is [imagechain.Examine]. A hung file keeps a thread of this child until it ends.
func (c *Child) ExamineImages(ctx context.Context, b imagechain.Batch) (imagechain.Findings, error) {
	batch, err := encodeRecords(b)
	if err != nil {
		return imagechain.Findings{}, err
	}
	resp, err := c.runOperation(ctx, request{Op: opExamine, record: batch})
	if err != nil {
		return imagechain.Findings{}, err
	}
	return decodeRecords[imagechain.Findings](resp.records)
}

func examineImages(batch []byte) ([]byte, error) {
	b, err := decodeRecords[imagechain.Batch](batch)
	if err != nil {
		return nil, err
	}
	return encodeRecords(imagechain.Examine(imagechain.System{}, b))
}

// encodeRecords is for a value with the names of many files. JSON would replace their bytes that are not UTF-8.
func encodeRecords(value any) ([]byte, error) {
	var records bytes.Buffer
	err := gob.NewEncoder(&records).Encode(value)
	return records.Bytes(), err
}

func decodeRecords[T any](records []byte) (value T, err error) {
	err = gob.NewDecoder(bytes.NewReader(records)).Decode(&value)
	return value, err
}
