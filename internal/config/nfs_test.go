package config_test

import (
	"strings"
	"testing"
	"time"

	"github.com/haven-ha/haven/internal/config"
)

func TestNFSDevice(t *testing.T) {
	head, _, _ := strings.Cut(storageBase, "      driver:")
	base := head + "      driver: nfs\n      nfs: {command: [/usr/bin/ssh, nfs1]}\n      covers: {paths: [/mnt/nfs1]}\n"
	c, err := config.Parse("haven.yaml", []byte(base))
	if err != nil {
		t.Fatal(err)
	}
	if got := c.Hosts["a"].Fencing.Devices["san"].NFS; len(got.Command) != 2 || got.RunTimeout() != 20*time.Second {
		t.Errorf("got %+v", got)
	}
	for _, tt := range []struct{ old, new, want string }{
		{"/usr/bin/ssh", "ssh", "absolute path"},
		{"      nfs: {command: [/usr/bin/ssh, nfs1]}\n", "", "absolute path"},
		{"nfs1]}", "nfs1], timeout: 1h}", "nfs.timeout"},
		{"paths: [/mnt/nfs1]", "rbd_pools: [vms]", "cannot cut off Ceph pools"},
		{"storage: [SAN]", "levels: [[san]]", "cannot be used in a level"},
	} {
		if _, err := config.Parse("haven.yaml", []byte(strings.Replace(base, tt.old, tt.new, 1))); err == nil || !strings.Contains(err.Error(), tt.want) {
			t.Errorf("with %q: got %v, want %q", tt.new, err, tt.want)
		}
	}
}
