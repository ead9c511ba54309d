//go:build lab

package kdump

import (
	"context"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/haven-ha/haven/internal/netx"
)

// openSocket is a network whose socket the test has bound already.
type openSocket struct {
	netx.Stack
	conn net.PacketConn
}

func (s openSocket) ListenPacket(string, string) (net.PacketConn, error) { return s.conn, nil }

func TestLabRealSendersAreUnderstood(t *testing.T) {
	const script = "../../../../packaging/haven-kdump-send"
	cmdline := filepath.Join(t.TempDir(), "cmdline")
	if err := os.WriteFile(cmdline, []byte("ro nr_cpus=1 "+Token(key, "a", "boot-2")+" reset_devices\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	for want, argv := range map[string][]string{
		"trust_network": {"/usr/libexec/fence-agents/fence_kdump_send"},
		"token":         {script, "-f", cmdline},
	} {
		conn, err := net.ListenPacket("udp", "127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		l := newListener(true)
		l.d.Net = openSocket{conn: conn}
		ctx, stop := context.WithTimeout(t.Context(), 30*time.Second)
		ended := make(chan struct{})
		go func() { l.Run(ctx); close(ended) }()
		args := append(argv[1:], "-c", "1", "-p", fmt.Sprint(conn.LocalAddr().(*net.UDPAddr).Port), "127.0.0.1")
		if out, err := exec.Command(argv[0], args...).CombinedOutput(); err != nil {
			t.Errorf("%s: %v: %s", argv[0], err, out)
		}
		for v := failedHost(); !strings.Contains(l.Dump(time.Now(), "a", &v).Proof, want); time.Sleep(10 * time.Millisecond) {
			if ctx.Err() != nil {
				t.Errorf("no proof from %s", argv[0])
				break
			}
		}
		stop()
		<-ended
	}
	if out, err := exec.Command(script, "-f", os.DevNull, "-c", "1", "127.0.0.1").CombinedOutput(); err == nil || !strings.Contains(string(out), "no crash kernel") {
		t.Errorf("without a token: %v: %s", err, out)
	}
}
