//go:build lab

package libvirt

import (
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

func TestLabTPMStateMigratesWithItsVM(t *testing.T) {
	for _, program := range []string{"qemu-system-x86_64", "virsh", "swtpm"} {
		if _, err := exec.LookPath(program); err != nil {
			t.Skipf("%s is not installed", program)
		}
	}
	d1, d2 := startDaemon(t), startDaemon(t)
	c1, c2 := d1.client("qemu:///session"), d2.client("qemu:///session")
	id, xml := d1.Guest(1)
	xml = []byte(strings.Replace(string(xml), "</devices>", "<tpm model='tpm-tis'><backend type='emulator' version='2.0'/></tpm></devices>", 1))
	if err := c1.Start(t.Context(), id, xml, StartOptions{}); err != nil {
		log, _ := os.ReadFile(filepath.Join(d1.Dir, "log"))
		t.Fatalf("%v\n%s", err, log)
	}
	t.Cleanup(func() {
		_ = c1.Destroy(context.WithoutCancel(t.Context()), id)
		_ = c2.Destroy(context.WithoutCancel(t.Context()), id)
	})
	states := func(d *daemon) []string {
		var all []string
		_ = filepath.WalkDir(d.Dir, func(path string, _ os.DirEntry, _ error) error {
			if strings.HasSuffix(path, ".permall") {
				all = append(all, path)
			}
			return nil
		})
		return all
	}
	if facts, err := Facts(xml); err != nil || len(facts.Obstacles) != 1 || !facts.Obstacles[0].Travels() {
		t.Errorf("what ties it to its host: %+v, %v", facts.Obstacles, err)
	}
	if len(states(d1)) != 1 || len(states(d2)) != 0 {
		t.Fatalf("the TPM's state: %v, %v", states(d1), states(d2))
	}
	d1.Virsh("migrate", "--live", "--p2p", "--unsafe", "--persistent", "vm1", "qemu+unix:///session?socket="+d2.Socket, "unix://"+d2.Dir+"/migrate")
	if len(states(d2)) != 1 {
		t.Errorf("the state of its TPM did not go along: %v", states(d2))
	}
}
