package hook

import (
	"path/filepath"
	"testing"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/testkit/must"
)

func TestUnusedOverridesDoNotPileUp(t *testing.T) {
	const prefix = "00000000-0000-4000-8000-00000000000"
	dir := Dir(t.TempDir())
	must.NoError(t, dir.allow(Record{VM: prefix + "1", At: time.Now().Add(-OverrideLifetime)}))
	for _, id := range []haven.VMID{prefix + "2", prefix + "3"} {
		must.NoError(t, dir.allow(Record{VM: id, At: time.Now()}))
	}
	if left, _ := filepath.Glob(dir.path(overridePrefix + "*")); len(left) != 2 || !dir.hasOverride(prefix+"2") {
		t.Errorf("the overrides are %v", left)
	}
}
