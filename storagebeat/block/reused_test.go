package block

import (
	"bytes"
	"errors"
	"os"
	"testing"

	"github.com/haven-ha/haven/storagebeat"
)

func TestReusedDeviceWithIntactHeaderIsNotWritten(t *testing.T) {
	for name, superblockAt := range map[string]int64{"Linux RAID": 4 << 10, "ZFS": 16 << 10} {
		t.Run(name, func(t *testing.T) {
			path := newDevice(t, 8<<20)
			id, s := made(t, path), open(t, path)
			write(t, s, heartbeat(t, id, "kvm-01", storagebeat.WriterAgent, 1, 1))
			put(t, path, superblockAt, []byte("superblock"))
			put(t, path, slotsAt, []byte("the new owner's data"))
			before, err := os.ReadFile(path)
			if err != nil {
				t.Fatal(err)
			}
			_, readErr := s.ReadAll(t.Context())
			for operation, err := range map[string]error{
				"read":      readErr, // P5: the heartbeats are unknown, not silent.
				"heartbeat": s.Write(t.Context(), heartbeat(t, id, "kvm-01", storagebeat.WriterAgent, 1, 2)),
				"vote":      s.WriteBlocks(t.Context(), 0, bytes.Repeat([]byte{1}, storagebeat.VoteBlockSize)),
				"delete":    s.Delete(t.Context(), id),
			} {
				if !errors.Is(err, storagebeat.ErrForeign) {
					t.Errorf("%s returns %v, want ErrForeign", operation, err)
				}
			}
			if after, err := os.ReadFile(path); err != nil || !bytes.Equal(before, after) {
				t.Errorf("the device has changed (read error: %v)", err)
			}
		})
	}
}
