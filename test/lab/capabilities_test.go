//go:build lab

package lab_test

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/haven-ha/haven/internal/testkit/must"
	"github.com/haven-ha/haven/test/lab"
)

// TestQEMUIsProbedOnce: the hosts of a later lab ask QEMU nothing about itself, neither
// when they are built nor when they start a VM. libvirtd would write down the answers.
func TestQEMUIsProbedOnce(t *testing.T) {
	newLab(t, lab.Config{Hosts: 1})
	l := newLab(t, lab.Config{Hosts: 2})
	for _, h := range l.Hosts() {
		running(t, l, h, "on-"+h.Name)
		boot := must.Value(os.Stat(h.Path(lab.HostBootIDFile)))(t).ModTime()
		files := must.Value(filepath.Glob(h.Path("/var/cache/libvirt/qemu/capabilities/*")))(t)
		if len(files) == 0 {
			t.Errorf("%s knows no QEMU", h.Name)
		}
		for _, file := range files {
			if written := must.Value(os.Stat(file))(t).ModTime(); written.After(boot) {
				t.Errorf("%s probed QEMU %v after its boot: %s", h.Name, written.Sub(boot), filepath.Base(file))
			}
		}
	}
}
