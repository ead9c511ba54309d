package backup

import (
	"bytes"
	"compress/gzip"
	"io"
	"math"
	"slices"
)

// attach puts data in front of a snapshot, which is a gzip stream. The data is in the extra fields of empty gzip
// members. Every reader of gzip skips those, so versions of Haven that know no attachment can restore the snapshot.
func attach(data, snapshot []byte) ([]byte, error) {
	var all bytes.Buffer
	for chunk := range slices.Chunk(data, math.MaxUint16) {
		member := gzip.NewWriter(&all)
		member.Extra = chunk
		if err := member.Close(); err != nil {
			return nil, err
		}
	}
	return append(all.Bytes(), snapshot...), nil
}

// attachmentOf returns the data that attach has put in front of a snapshot. It stops at damage, which the reader of the
// snapshot reports.
func attachmentOf(snapshot []byte) (data []byte) {
	rest := bytes.NewReader(snapshot)
	for {
		member, err := gzip.NewReader(rest)
		if err != nil || len(member.Extra) == 0 {
			return data
		}
		member.Multistream(false)
		if _, err := member.Read(make([]byte, 1)); err != io.EOF { //nolint:errorlint // Read returns io.EOF itself.
			return data
		}
		data = append(data, member.Extra...)
	}
}
