//go:build lab

package vmneeds

import (
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/vmrestart/libvirt"
)

// Two hosts report the same UUID exactly when libvirt refuses the pair, also right after a restart of libvirt.
func TestLabCapabilitiesShowEqualHostUUIDs(t *testing.T) {
	l := newNeedLab(t)
	id, xml := l.home.Guest(1)
	if err := l.from.Client.Start(t.Context(), id, xml, libvirt.StartOptions{}); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		_ = l.from.Client.Destroy(context.WithoutCancel(t.Context()), id)
		_ = l.to.Client.Destroy(context.WithoutCancel(t.Context()), id)
	})
	capabilities := func(n Needs) haven.HostCapabilities {
		t.Helper()
		o, err := n.Client.Capabilities(t.Context())
		if err != nil || o.HostUUIDSHA == "" {
			t.Fatalf("Capabilities() = %+v, %v", o, err)
		}
		return o
	}
	read := func(d *daemon, name string) string {
		text, err := os.ReadFile(filepath.Join(d.Dir, name))
		if err != nil {
			t.Fatal(err)
		}
		return string(text)
	}
	const daemonConf = "config/libvirt/libvirtd.conf"
	own := read(l.target, daemonConf)
	restartTarget := func(conf string) haven.HostCapabilities {
		l.target.Kill()
		l.target.Write(daemonConf, conf)
		l.target.Run(l.target.Cmd.Path)
		l.target.AwaitAnswer(l.to.Client, 20*time.Second)
		return capabilities(l.to)
	}
	migrate := func() string {
		out, _ := exec.CommandContext(t.Context(), "virsh", "-c", "qemu+unix:///session?socket="+l.home.Socket, "migrate", "--live", "--p2p", "--unsafe",
			"--tunnelled", "vm1", "qemu+unix:///session?socket="+l.target.Socket).CombinedOutput()
		return strings.TrimSpace(string(out))
	}

	home := capabilities(l.from)
	capabilities(l.to) // They are cached now.
	target := restartTarget(read(l.home, daemonConf))
	if refusal := migrate(); target.HostUUIDSHA != home.HostUUIDSHA || !strings.Contains(refusal, "to the same host") {
		t.Errorf("with one UUID, the hosts report %s and %s, and libvirt says %q", home.HostUUIDSHA, target.HostUUIDSHA, refusal)
	}
	target = restartTarget(own)
	if refusal := migrate(); target.HostUUIDSHA == home.HostUUIDSHA || refusal != "" {
		t.Errorf("after the fix, the hosts report %s and %s, and libvirt says %q", home.HostUUIDSHA, target.HostUUIDSHA, refusal)
	}
}
