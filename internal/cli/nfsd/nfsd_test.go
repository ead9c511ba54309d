package nfsd

import (
	"bytes"
	"encoding/binary"
	"encoding/hex"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/haven-ha/haven/internal/netx"
	"github.com/haven-ha/haven/internal/netx/oncrpc"
)

// These tests cover selection and failures. test/real/kernels runs the package against a real server.

const (
	deadCookie = "92ec95062e00000000451c088088ffff"
	lockState  = `- 0x01: { type: lock, superblock: "fe:00:14544", filename: "v4/a.img", owner: "lock id:\x00" }` + "\n"
)

// anyPort lets the tests run without root.
type anyPort struct{ netx.Real }

func (s anyPort) ListenPacket(network, _ string) (net.PacketConn, error) {
	return s.Real.ListenPacket(network, "127.0.0.1:0")
}

// testServer has the files of Linux 6.1 and nfs-utils 2.6, with three clients.
func testServer(t *testing.T, more map[string]string) Server {
	t.Helper()
	root := t.TempDir()
	for _, files := range []map[string]string{{
		"proc/locks":                    "1: POSIX  ADVISORY  WRITE 214 fe:00:1 0 EOF\n2: POSIX  ADVISORY  WRITE 214 fe:00:2 0 EOF\n",
		"proc/fs/nfsd/versions":         "+3 +4 +4.1 +4.2\n",
		"proc/fs/nfsd/clients/3/info":   "clientid: 0x1\naddress: \"10.0.0.1:697\"\nname: \"Linux NFSv4.2 dead\"\n",
		"proc/fs/nfsd/clients/3/states": "- 0x02: { type: open, access: rw }\n" + lockState,
		"proc/fs/nfsd/clients/3/ctl":    "",
		"proc/fs/nfsd/clients/4/info":   "address: \"10.0.0.11:945\"\nname: \"10.0.0.1\"\ncallback address: 10.0.0.1:0\n",
		"proc/fs/nfsd/clients/4/ctl":    "",
		"proc/fs/nfsd/clients/5/info":   "address: \"[fd00:0000:0000:0000:0000:0000:0000:0001]:700\"\n",
		"proc/fs/nfsd/clients/5/states": "",
		"nfs/sm/dead":                   "0100007f 000186b5 00000003 00000010 " + deadCookie + " 10.0.0.1 nfs\n",
		"nfs/statd/sm/alive":            "0100007f 000186b5 00000003 00000010 c32122502d000000004d1c088088ffff 10.0.0.11 nfs\n",
	}, more} {
		for name, text := range files {
			path := filepath.Join(root, name)
			if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
				t.Fatal(err)
			}
			if err := os.WriteFile(path, []byte(text), 0o644); err != nil {
				t.Fatal(err)
			}
		}
	}
	return Server{Proc: filepath.Join(root, "proc"), StatdDir: filepath.Join(root, "nfs"), Net: anyPort{}}
}

// serveRPC answers as both rpcbind and lockd. notified returns the status of a call to lockd.
func serveRPC(t *testing.T, notified func(call []byte) uint32) netip.AddrPort {
	t.Helper()
	conn, err := net.ListenPacket("udp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	addr := netip.MustParseAddrPort(conn.LocalAddr().String())
	done := make(chan struct{})
	t.Cleanup(func() { conn.Close(); <-done })
	go func() {
		defer close(done)
		buf := make([]byte, 1024)
		for {
			n, from, err := conn.ReadFrom(buf)
			if err != nil {
				return
			}
			result := oncrpc.Words(0, uint32(addr.Port()))
			if binary.BigEndian.Uint32(buf[12:]) == lockdProgram {
				result = oncrpc.Words(notified(bytes.Clone(buf[:n])))
			}
			_, _ = conn.WriteTo(append(oncrpc.Words(binary.BigEndian.Uint32(buf), 1, 0, 0, 0), result...), from)
		}
	}()
	return addr
}

func addrs(text string) []netip.Addr { return []netip.Addr{netip.MustParseAddr(text)} }

func TestFindMatchesWholeAddresses(t *testing.T) {
	s := testServer(t, nil)
	got, err := s.FindClients(addrs("10.0.0.1"))
	if err != nil || len(got) != 2 || hex.EncodeToString(got[0].monitor.cookie) != deadCookie || got[1].Name != "Linux NFSv4.2 dead" || got[1].Locks != 1 {
		t.Errorf("10.0.0.1: %+v, %v", got, err)
	}
	if got, err := s.FindClients(addrs("fd00::1")); err != nil || len(got) != 1 || filepath.Base(got[0].dir) != "5" {
		t.Errorf("fd00::1: %+v, %v", got, err)
	}
	if got, err := s.FindClients(addrs("10.0.0.2")); err != nil || len(got) != 0 {
		t.Errorf("10.0.0.2: %+v, %v", got, err)
	}
}

// State that cannot be read may be the dead client's, so it must not pass for "no locks".
func TestFindReportsWhatItCannotRead(t *testing.T) {
	for want, files := range map[string]map[string]string{
		"nsm_use_hostnames": {"nfs/sm/named": "0100007f 000186b5 00000003 00000010 " + deadCookie + " kvm-01 nfs\n"},
		"not a record":      {"nfs/sm/short": "0100007f 000186b5 00000003 00000010 92ec 10.0.0.1 nfs\n"},
		"no usable address": {"proc/fs/nfsd/clients/9/info": "clientid: 0x9\n"},
	} {
		if got, err := testServer(t, files).FindClients(addrs("10.0.0.1")); err == nil || !strings.Contains(err.Error(), want) || len(got) != 2 {
			t.Errorf("%s: got %d clients, %v", want, len(got), err)
		}
	}
	for want, remove := range map[string]string{"Linux 5.3": "proc/fs/nfsd/clients", "--statd-dir": "nfs", "on the server": "proc/fs"} {
		s := testServer(t, nil)
		if err := os.RemoveAll(filepath.Join(s.Proc, "..", remove)); err != nil {
			t.Fatal(err)
		}
		if _, err := s.FindClients(addrs("10.0.0.1")); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("without %s: %v", remove, err)
		}
	}
}

func TestReleaseIsVerified(t *testing.T) {
	s := testServer(t, nil)
	calls, locks := make(chan []byte, 1), filepath.Join(s.Proc, "locks")
	s.Rpcbind = serveRPC(t, func(call []byte) uint32 {
		calls <- call
		if err := os.WriteFile(locks, []byte("1: POSIX  ADVISORY  WRITE 214 fe:00:2 0 EOF\n"), 0o644); err != nil {
			t.Error(err)
		}
		return 0
	})
	clients, _ := s.FindClients(addrs("10.0.0.1"))
	// No kernel removes the NFSv4 client here, so its release must count as failed.
	if err := s.ReleaseLocks(t.Context(), clients); err == nil || !strings.Contains(err.Error(), "still lists the client") || clients[1].Released {
		t.Errorf("NFSv4: %+v, %v", clients[1], err)
	}
	for dir, want := range map[string]string{"3": "expire\n", "4": ""} {
		if got, _ := os.ReadFile(filepath.Join(s.Proc, "fs/nfsd/clients", dir, "ctl")); string(got) != want {
			t.Errorf("client %s was sent %q, want %q", dir, got, want)
		}
	}
	if !clients[0].Released || clients[0].Locks != 1 {
		t.Fatalf("NFSv3: %+v", clients[0])
	}
	call := <-calls
	if state := binary.BigEndian.Uint32(call[len(call)-20:]); hex.EncodeToString(call[len(call)-16:]) != deadCookie || state == 0 || state%2 != 0 {
		t.Errorf("lockd was sent %x", call)
	}
}

func TestLockdRefuses(t *testing.T) {
	s := testServer(t, nil)
	s.Rpcbind = serveRPC(t, func([]byte) uint32 { return 5 })
	clients, _ := s.FindClients(addrs("10.0.0.1"))
	if err := s.ReleaseLocks(t.Context(), clients[:1]); err == nil || !strings.Contains(err.Error(), "RPC status 5") || clients[0].Released {
		t.Errorf("%+v, %v", clients[0], err)
	}
}
