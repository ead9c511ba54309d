package openstack

import (
	"bytes"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/http/httputil"
	"net/url"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"time"

	"github.com/haven-ha/haven/internal/testkit/must"
	"github.com/haven-ha/haven/test/lab"
	"github.com/haven-ha/haven/test/lab/guestos"
)

const libvirtConf = `[DEFAULT]
compute_driver = libvirt.LibvirtDriver
instances_path = ` + lab.HostStorePath + `/nova
reserved_host_memory_mb = 0
[libvirt]
connection_uri = qemu+unix:///system?socket=/state/%s.sock
virt_type = qemu
cpu_mode = none
images_type = flat
nfs_mount_point_base = ` + lab.HostStorePath + `/volumes
[privsep_osbrick]
helper_command = privsep-helper --config-file /etc/nova/nova.conf
[nova_sys_admin]
helper_command = privsep-helper --config-file /etc/nova/nova.conf
`

// Attach starts a nova-compute with the libvirt driver for each host of a lab, and makes
// the APIs answer on each host's loopback. When a host has asked for an evacuation,
// onEvacuate runs after Nova has answered and before the host gets the answer.
//
// The services stay in the cloud's namespaces, with a relay to their host's libvirtd and the
// lab's shared storage. A host's power switch does not reach them: use [Cloud.Kill].
func (c *Cloud) Attach(l *lab.Lab, onEvacuate func(Evacuation)) {
	c.t.Helper()
	must.NoError(c.t, os.MkdirAll(filepath.Join(l.ExportDir(), "nova"), 0o755))
	mount := exec.Command("nsenter", "-t", c.pid, "--mount", "mount", "--bind", l.ExportDir(), root+lab.HostStorePath)
	if out, err := mount.CombinedOutput(); err != nil {
		c.t.Fatalf("mount the lab's storage: %v: %s", err, out)
	}
	for _, h := range l.Hosts() {
		for _, address := range []string{"127.0.0.1:5000", "127.0.0.1:8774", "127.0.0.1:8776", "127.0.0.1:9696"} {
			c.serve(h.Netns(), address, c.proxy(address, onEvacuate))
		}
		listener, err := net.Listen("unix", c.state(h.Name+".sock"))
		must.NoError(c.t, err)
		c.relay(listener, func() (net.Conn, error) { return net.Dial("unix", h.LibvirtSocket()) })
		must.NoError(c.t, os.WriteFile(c.state(h.Name+".conf"), fmt.Appendf(nil, libvirtConf, h.Name), 0o600))
		c.StartCompute(h.Name)
	}
	c.AwaitComputes()
}

// Evacuation is a request that a lab host has sent.
type Evacuation struct {
	Server string
	Sent   time.Time
}

func (c *Cloud) proxy(address string, onEvacuate func(Evacuation)) http.Handler {
	return &httputil.ReverseProxy{
		Rewrite:   func(r *httputil.ProxyRequest) { r.SetURL(&url.URL{Scheme: "http", Host: address}) },
		Transport: watcher{&http.Transport{DialContext: c.Dial, DisableKeepAlives: true}, onEvacuate},
		ErrorLog:  slog.NewLogLogger(slog.DiscardHandler, slog.LevelError),
	}
}

type watcher struct {
	next       http.RoundTripper
	onEvacuate func(Evacuation)
}

func (w watcher) RoundTrip(req *http.Request) (*http.Response, error) {
	if req.Body != nil && path.Base(req.URL.Path) == "action" {
		body, err := io.ReadAll(req.Body)
		if err != nil {
			return nil, err
		}
		req.Body = io.NopCloser(bytes.NewReader(body))
		if bytes.Contains(body, []byte(`"evacuate"`)) {
			defer w.onEvacuate(Evacuation{path.Base(path.Dir(req.URL.Path)), time.Now()})
		}
	}
	return w.next.RoundTrip(req)
}

// relay connects each client of a listener to a server, until either side closes.
func (c *Cloud) relay(listener net.Listener, dial func() (net.Conn, error)) {
	c.t.Cleanup(func() { _ = listener.Close() })
	pump := func(to, from net.Conn) {
		_, _ = io.Copy(to, from)
		_ = to.Close()
	}
	go func() {
		for {
			client, err := listener.Accept()
			if err != nil {
				return
			}
			server, err := dial()
			if err != nil {
				_ = client.Close()
				continue
			}
			go pump(server, client)
			go pump(client, server)
		}
	}()
}

// Journal reads what a server on a lab's host has written to its disk. For a server that boots
// from a volume, id is the volume's.
func Journal(l *lab.Lab, id string) (guestos.Journal, error) {
	file := filepath.Join(l.ExportDir(), "nova", id, "disk")
	if volumes, _ := filepath.Glob(filepath.Join(l.ExportDir(), "volumes/*/volume-"+id)); len(volumes) > 0 {
		file = volumes[0]
	}
	disk, err := os.Open(file)
	if err != nil {
		return guestos.Journal{}, err
	}
	defer disk.Close() //nolint:errcheck // opened for reading
	return guestos.ReadJournal(disk)
}
