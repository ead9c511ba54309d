package system

import (
	"os"
	"path/filepath"
	"testing"
)

func TestMemorySocketsStayInTheirDirectory(t *testing.T) {
	m := libvirtMover{memoryDir: filepath.Join(t.TempDir(), "haven")}
	for _, name := range []string{"", "m", "../m", "ABCDEFGH/..", "ABCDEFGH/a/b", "/ABCDEFGH/m"} {
		if path, _, err := m.prepareSocket(name, os.Geteuid()); err == nil {
			t.Errorf("%q became %s", name, path)
		}
	}
	path, remove, err := m.prepareSocket("ABCDEFGH/m.my vm", os.Geteuid())
	if err != nil {
		t.Fatal(err)
	}
	if info, err := os.Stat(filepath.Dir(path)); err != nil || info.Mode().Perm() != 0o700 {
		t.Errorf("its directory: %v, %v", info, err)
	}
	remove()
	if left, err := os.ReadDir(m.memoryDir); err != nil || len(left) > 0 {
		t.Errorf("left behind: %v, %v", left, err)
	}
}
