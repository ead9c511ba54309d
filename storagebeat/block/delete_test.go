package block

import (
	"bytes"
	"errors"
	"os"
	"testing"

	"github.com/haven-ha/haven/storagebeat"
)

func TestDeleteClearsOnlyTheStore(t *testing.T) {
	path := newDevice(t, testSize)
	id, s := made(t, path), open(t, path)
	if _, err := s.ReadAll(t.Context()); err != nil {
		t.Fatal(err)
	}
	end := s.head.sizeWithoutVote()
	put(t, path, end-1, []byte{1, 2})
	if err := s.Delete(t.Context(), storagebeat.Identity{Cluster: "prod"}); !errors.Is(err, storagebeat.ErrForeign) {
		t.Fatalf("with another identity: %v", err)
	}
	if err := s.Delete(t.Context(), id); err != nil {
		t.Fatal(err)
	}
	want := make([]byte, testSize)
	want[end] = 2
	if got, err := os.ReadFile(path); err != nil || !bytes.Equal(got, want) {
		t.Errorf("the device must have only the byte after the store: %v", err)
	}
}
