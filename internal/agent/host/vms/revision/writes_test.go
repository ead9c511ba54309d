package revision

import (
	"context"
	"slices"
	"testing"

	"github.com/haven-ha/haven"
)

func TestRevisedWritesKeepRecordedIdentities(t *testing.T) {
	h := Host{WritableDisks: func(context.Context, []byte) ([]haven.WritableDisk, error) {
		return []haven.WritableDisk{{Name: "/overlay", ID: "new"}, {Name: "/data", ID: "seen here", Shareable: true}}, nil
	}}
	got, err := h.revisedWrites(t.Context(), nil, []haven.WritableDisk{{Name: "/base", ID: "old"}, {Name: "/data", ID: "seen at home"}})
	want := []haven.WritableDisk{{Name: "/data", ID: "seen at home", Shareable: true}, {Name: "/overlay", ID: "new"}}
	if err != nil || !slices.Equal(got, want) {
		t.Errorf("got %v, %v; want %v", got, err, want)
	}
}
