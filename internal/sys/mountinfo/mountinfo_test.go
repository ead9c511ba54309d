package mountinfo

import (
	"reflect"
	"testing"
)

func TestParseKeepsUnusualNames(t *testing.T) {
	got := Parse(`30 22 0:40 /sub /my\040vms rw shared:3 - nfs4 nas:/a\134040 vers=4.2,hard` +
		"\nmalformed\n31 22 0:41 / /a\u00a0b ro - tmpfs  size=1k\n")
	want := []Mount{
		{"30", "0:40", "/sub", "/my vms", "nfs4", `nas:/a\040`, []string{"rw", "vers=4.2", "hard"}},
		{"31", "0:41", "/", "/a\u00a0b", "tmpfs", "", []string{"ro", "size=1k"}},
	}
	if !reflect.DeepEqual(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestParseSkipsLineWithoutType(t *testing.T) {
	if got := Parse("30 22 0:40 / /srv rw -  nas:/a hard\n"); len(got) != 0 {
		t.Errorf("got %q, want no mount", got)
	}
}
