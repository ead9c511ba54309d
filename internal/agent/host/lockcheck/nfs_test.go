package lockcheck

import (
	"bytes"
	"context"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/fstest"
	"testing/synctest"
	"time"

	"github.com/haven-ha/haven/internal/api/peer"
	"github.com/haven-ha/haven/internal/config"
	"github.com/haven-ha/haven/internal/explain/doctor"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/testkit/nfs4fake"
)

const mountinfo = `22 1 8:1 / / rw - ext4 /dev/sda1 rw
30 22 0:40 / /vms rw - nfs4 a:/vms rw,vers=4.2,sec=sys,clientaddr=10.0.1.11,addr=10.0.1.5
31 22 0:41 / /secret rw - nfs4 b:/vms rw,vers=4.1,sec=krb5,addr=10.0.1.6
32 22 0:42 / /home rw - nfs4 c:/home rw,vers=4.2,sec=sys,addr=10.0.1.7
33 22 0:43 / /more rw - nfs4 a:/more rw,vers=4.2,sec=sys,clientaddr=10.0.1.11,addr=10.0.1.5
`

const first, second, serverAddress = "Linux NFSv4.2 first", "Linux NFSv4.2 second", "10.0.1.5:2049"

// nfsHost is a host named "first" and its server, which is down if nil.
type nfsHost struct {
	t        *testing.T
	server   *nfs4fake.Server
	name     *fstest.MapFile
	nfs      *NFS
	tests    nfsTests
	last     ledger.LockTests
	reported []ledger.UnsafeServer
	// calls counts all calls to the server, and named those with a host's name.
	calls, named int
}

type countingConn struct {
	net.Conn
	host *nfsHost
}

func (c countingConn) Write(call []byte) (int, error) {
	c.host.calls++
	c.host.named += bytes.Count(call, []byte("Linux NFS"))
	return c.Conn.Write(call)
}

func mounted(server *nfs4fake.Server) *nfs4fake.Server {
	server.Mount(first, 1)
	return server
}

func onHost(t *testing.T, server *nfs4fake.Server, test func(*testing.T, *nfsHost)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		h := &nfsHost{t: t, server: server, name: &fstest.MapFile{Data: []byte("first\n")}}
		server.OnDrop = func(owner string, _ uint64) { t.Errorf("a test dropped %s", owner) }
		h.nfs = &NFS{
			Root:       fstest.MapFS{"proc/self/mountinfo": {Data: []byte(mountinfo)}, "proc/sys/kernel/hostname": h.name},
			UnsafeFile: filepath.Join(t.TempDir(), UnsafeFileName),
		}
		h.nfs.Dial = func(_ context.Context, to netip.AddrPort) (net.Conn, error) {
			if to.String() != serverAddress {
				t.Errorf("a call to %s", to)
			}
			clientEnd, serverEnd := net.Pipe()
			if h.server != nil {
				go h.server.Serve(serverEnd)
			}
			return countingConn{clientEnd, h}, nil
		}
		test(t, h)
	})
}

// runAndExpect runs the regular tests for a while, and checks their last result.
func (h *nfsHost) runAndExpect(d time.Duration, owner, problem string) {
	h.t.Helper()
	for range d / retryInterval {
		time.Sleep(retryInterval)
		h.last.Owners, h.last.Mounts = h.tests.test(h.t.Context(), h.nfs, h.nfs.mounts(), []string{"/vms", "/secret", "/more"}, h.last, h.reported)
	}
	for _, m := range []ledger.NFSMount{h.last.Mounts[0], h.last.Mounts[2]} {
		if m.Owner != owner || !strings.Contains(m.Problem, problem) || (m.Problem == "") != (problem == "") {
			h.t.Fatalf("%+v; want %q and %q", m, owner, problem)
		}
	}
}

func TestNFSIdentityFollowsServerAndHostnameChanges(t *testing.T) {
	server := nfs4fake.New()
	onHost(t, server, func(t *testing.T, h *nfsHost) {
		h.runAndExpect(retryInterval, "", "does not know")
		server.Mount(first, 1)
		h.runAndExpect(retryInterval, first, "")
		if len(h.last.Mounts) != 3 || !strings.Contains(h.last.Mounts[1].Problem, "Kerberos") || !slices.Equal(h.last.Owners, []string{"Linux NFSv4.1 first", first}) {
			t.Errorf("results: %+v", h.last)
		}
		h.server = nil
		h.runAndExpect(retryInterval, first, "server")
		h.server, h.name.Data = server, []byte("second\n")
		h.runAndExpect(retryInterval, first, "")
		server.Mount(second, 2) // another machine
		h.runAndExpect(testInterval, "", "knows both")
		h.runAndExpect(testInterval, "", "knows both")
	})
}

func TestLiveNameIsSentOncePerBoot(t *testing.T) {
	server := mounted(nfs4fake.New())
	onHost(t, server, func(t *testing.T, h *nfsHost) {
		h.runAndExpect(3*time.Hour, first, "")
		h.server = nil
		h.runAndExpect(retryInterval, first, "server")
		h.server = server
		h.runAndExpect(retryInterval, first, "")
		h.tests = nfsTests{} // The agent restarts.
		h.runAndExpect(retryInterval, first, "")
		if h.named != 1 {
			t.Errorf("the name was sent %d times", h.named)
		}
	})
}

func TestUnknownNameIsSentLessAndLessOften(t *testing.T) {
	onHost(t, nfs4fake.New(), func(t *testing.T, h *nfsHost) {
		h.runAndExpect(3*time.Hour, "", "does not know")
		if h.named != 9 {
			t.Errorf("the name was sent %d times", h.named)
		}
	})
}

func TestUnsafeServerIsNotCalledUntilFileIsDeleted(t *testing.T) {
	onHost(t, mounted(nfs4fake.NewFreeBSD()), func(t *testing.T, h *nfsHost) {
		h.runAndExpect(retryInterval, "", "safety test")
		h.server, h.calls = mounted(nfs4fake.New()), 0
		h.tests, h.last = nfsTests{}, ledger.LockTests{} // The host reboots.
		h.runAndExpect(2*time.Hour, "", "safety test")
		if h.calls > 0 || h.named > 0 {
			t.Errorf("%d more calls, and %d with the name", h.calls, h.named)
		}
		if err := os.Remove(h.nfs.UnsafeFile); err != nil {
			t.Fatal(err)
		}
		h.runAndExpect(retryInterval, first, "")
	})
}

func TestReplacedServerIsTriedAgain(t *testing.T) {
	onHost(t, mounted(nfs4fake.New()), func(t *testing.T, h *nfsHost) {
		h.runAndExpect(retryInterval, first, "")
		h.server = nil
		h.runAndExpect(retryInterval, first, "server")
		h.server = mounted(nfs4fake.NewFreeBSD())
		h.runAndExpect(retryInterval, "", "safety test")
		if !h.server.Holds(first, 1) {
			t.Error("the host lost its locks")
		}
	})
}

func TestServerThatFailedOnAnotherHostIsNotCalled(t *testing.T) {
	onHost(t, mounted(nfs4fake.New()), func(t *testing.T, h *nfsHost) {
		h.reported = []ledger.UnsafeServer{{Server: serverAddress, Why: "it failed"}}
		h.runAndExpect(testInterval, "", "it failed")
		if h.calls > 0 {
			t.Errorf("%d calls", h.calls)
		}
	})
}

func TestDamagedListStopsAllCalls(t *testing.T) {
	for _, content := range []string{"", "{", `{"version":2}`} {
		onHost(t, mounted(nfs4fake.New()), func(t *testing.T, h *nfsHost) {
			if err := os.WriteFile(h.nfs.UnsafeFile, []byte(content), 0o600); err != nil {
				t.Fatal(err)
			}
			h.runAndExpect(retryInterval, "", "repair or delete")
			if h.calls > 0 {
				t.Errorf("%q: %d calls", content, h.calls)
			}
		})
	}
}

func TestUnsafeServerIsSavedWhenDiskWorksAgain(t *testing.T) {
	onHost(t, mounted(nfs4fake.NewFreeBSD()), func(t *testing.T, h *nfsHost) {
		h.nfs.UnsafeFile = filepath.Join(t.TempDir(), "missing", UnsafeFileName)
		h.runAndExpect(retryInterval, "", "safety test")
		h.server = mounted(nfs4fake.New())
		h.runAndExpect(retryInterval, "", "safety test")
		if err := os.Mkdir(filepath.Dir(h.nfs.UnsafeFile), 0o700); err != nil {
			t.Fatal(err)
		}
		h.runAndExpect(retryInterval, "", "safety test")
		h.tests = nfsTests{}
		h.runAndExpect(retryInterval, "", "safety test")
	})
}

// pollWithStalls polls as Run does, until the identity is confirmed or the limit has passed. The server
// does not answer on the connections whose numbers stalls selects. It returns the number of connections.
func (h *nfsHost) pollWithStalls(limit time.Duration, stalls func(connection int) bool) (connections int) {
	server, dial := h.server, h.nfs.Dial
	h.nfs.Dial = func(ctx context.Context, to netip.AddrPort) (net.Conn, error) {
		connections++
		if h.server = server; stalls(connections) {
			h.server = nil
		}
		return dial(ctx, to)
	}
	h.nfs.Holding = func(context.Context, []string) ([]string, bool) { return []string{"/vms"}, false }
	cfg := &config.Config{}
	cfg.Restart.ReleaseNFSLocks = true
	c := New(Deps{Config: config.NewLive(cfg), NFS: h.nfs})
	for began := time.Now(); time.Since(began) < limit; time.Sleep(pollInterval) {
		if c.updateNFS(h.t.Context(), &h.tests, h.nfs.mounts(), peer.LockInputs{}, &h.last); h.last.Mounts[0].Owner != "" {
			break
		}
	}
	return connections
}

// With the usual pauses, two timeouts would leave the locks unreleasable for 70 to 110 s.
func TestIdentityIsConfirmedSoonAfterTimeouts(t *testing.T) {
	for name, stalled := range map[string][]int{"pings": {1, 2}, "trials": {2, 4}} {
		onHost(t, mounted(nfs4fake.New()), func(t *testing.T, h *nfsHost) {
			h.pollWithStalls(retryInterval, func(connection int) bool { return slices.Contains(stalled, connection) })
			if m := h.last.Mounts[0]; m.Owner != first || m.Problem != "" || h.named != 1 {
				t.Errorf("after two stalled %s: %+v, and the name was sent %d times", name, m, h.named)
			}
		})
	}
}

func TestQuickRetriesAtASilentServerEnd(t *testing.T) {
	onHost(t, nfs4fake.New(), func(t *testing.T, h *nfsHost) {
		if n := h.pollWithStalls(100*retryInterval, func(int) bool { return true }); n > 100+maxQuickRetries {
			t.Errorf("%d connections", n)
		}
	})
}

func TestDirectoriesOutsideTheMountsAreListed(t *testing.T) {
	disks := []string{"/srv/vms/a.img", "/srv/vms2/b.img", "/var/lib/libvirt/images/c.img", "/var/lib/libvirt/images/d.img"}
	got := dirsOutside([]doctor.Mount{{Point: "/srv/vms"}}, disks)
	if want := []string{"/srv/vms2", "/var/lib/libvirt/images"}; !slices.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}
