package flight

import (
	"bufio"
	"bytes"
	"compress/gzip"
	"context"
	"errors"
	"io"
	"slices"
)

// Recordings lists the recordings on a disk, newest first.
func Recordings(d Disk) ([]Entry, error) {
	all, err := d.List()
	all = slices.DeleteFunc(all, func(e Entry) bool { return !isRecording(e.Name) })
	oldestFirst(all)
	slices.Reverse(all)
	return all, err
}

// Export returns a copy of a recording in which each line has passed through filter. Of a recording
// that is cut off or still being written, it copies the complete lines.
func Export(ctx context.Context, d Disk, e Entry, filter func(line []byte) []byte) ([]byte, error) {
	data := make([]byte, e.Bytes)
	n, _, err := d.ReadAt(e.Name, data, 0)
	if err != nil {
		return nil, err
	}
	from, err := gzip.NewReader(bytes.NewReader(data[:n]))
	if err != nil {
		return nil, ErrNotRecording
	}
	r := &Reader{lines: bufio.NewReader(from)}
	var out bytes.Buffer
	to := gzip.NewWriter(&out)
	for ctx.Err() == nil {
		line, err := r.readLine()
		if errors.Is(err, io.EOF) || errors.Is(err, ErrTruncated) {
			err = to.Close()
			return out.Bytes(), err
		}
		if err == nil {
			_, err = to.Write(filter(line))
		}
		if err != nil {
			return nil, err
		}
	}
	return nil, ctx.Err()
}
