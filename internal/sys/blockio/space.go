package blockio

import "golang.org/x/sys/unix"

// Space is the size of a file system and its free part, in bytes. It is zero if they are unknown.
type Space struct {
	// Free leaves out what is reserved for root, because QEMU cannot use that.
	Free  uint64 `json:"free"`
	Total uint64 `json:"total"`
}

func spaceOf(st *unix.Statfs_t) Space {
	block := uint64(max(st.Frsize, 1))
	return Space{Free: st.Bavail * block, Total: st.Blocks * block}
}
