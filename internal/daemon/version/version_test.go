package version

import (
	"runtime/debug"
	"testing"
)

func TestVersion(t *testing.T) {
	if got := Of("1.2.3"); got != "1.2.3" {
		t.Errorf("the linker's version became %q", got)
	}
	revision := debug.BuildSetting{Key: "vcs.revision", Value: "75698b70aabbccddeeff00112233445566778899"}
	for _, tt := range []struct {
		module   string
		settings []debug.BuildSetting
		want     string
	}{
		{"v1.4.0", nil, "v1.4.0"},
		{"v0.0.0-20260801120000-75698b70aabb+dirty", []debug.BuildSetting{revision}, "v0.0.0-20260801120000-75698b70aabb+dirty"},
		{"(devel)", []debug.BuildSetting{revision, {Key: "vcs.modified", Value: "false"}}, "75698b70aabb"},
		{"(devel)", []debug.BuildSetting{revision, {Key: "vcs.modified", Value: "true"}}, "75698b70aabb-dirty"},
		{"(devel)", nil, "dev"},
		{"", nil, "dev"},
	} {
		if got := fromBuild(&debug.BuildInfo{Main: debug.Module{Version: tt.module}, Settings: tt.settings}); got != tt.want {
			t.Errorf("%q with %v: got %q, want %q", tt.module, tt.settings, got, tt.want)
		}
	}
}
