// Package diskspace measures the free space of a file system and decides when it is low.
package diskspace

import (
	"fmt"

	"golang.org/x/sys/unix"
)

// Usage is the space of one file system. A total of zero means that it has no such limit.
type Usage struct {
	FreeBytes, TotalBytes   uint64
	FreeInodes, TotalInodes uint64
}

// Of measures the file system that holds path. Space reserved for root does not count as free.
func Of(path string) (Usage, error) {
	var st unix.Statfs_t
	if err := unix.Statfs(path, &st); err != nil {
		return Usage{}, fmt.Errorf("measure free space of %s: %w", path, err)
	}
	block := uint64(max(st.Bsize, 1))
	return Usage{FreeBytes: st.Bavail * block, TotalBytes: st.Blocks * block, FreeInodes: st.Ffree, TotalInodes: st.Files}, nil
}

// Space is low below these amounts or, on a small file system, below a fifth of its size.
const (
	lowBytes  = 1 << 30
	lowInodes = 1000
	lowShare  = 5
)

// Low describes what is running out, or returns "". If space was low before, it must rise
// a tenth above the limit, so that a value near the limit does not raise alarm after alarm.
func (u Usage) Low(wasLow bool) string {
	below := func(free, total, limit uint64) bool {
		limit = min(limit, total/lowShare)
		if wasLow {
			limit += limit / 10
		}
		return free < limit
	}
	switch {
	case below(u.FreeBytes, u.TotalBytes, lowBytes):
		return fmt.Sprintf("%d of %d MiB are free", u.FreeBytes>>20, u.TotalBytes>>20)
	case below(u.FreeInodes, u.TotalInodes, lowInodes):
		return fmt.Sprintf("%d of %d inodes are free", u.FreeInodes, u.TotalInodes)
	}
	return ""
}
