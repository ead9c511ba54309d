package sim_test

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"context"
	"errors"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/agent"
	"github.com/haven-ha/haven/internal/agent/host/vms"
	"github.com/haven-ha/haven/internal/cli"
	"github.com/haven-ha/haven/internal/cli/setup"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/explain/flight"
	"github.com/haven-ha/haven/internal/testkit/sim"
)

const consolePassword = "c0ns0le!"

// withConsole gives each VM a console password while on is set.
type withConsole struct {
	vms.Hypervisor
	on *atomic.Bool
}

func (h withConsole) Definition(ctx context.Context, id haven.VMID) ([]byte, error) {
	xml, err := h.Hypervisor.Definition(ctx, id)
	if h.on.Load() {
		xml = bytes.Replace(xml, []byte("</devices>"), []byte("<graphics type='vnc' passwd='"+consolePassword+"'/></devices>"), 1)
	}
	return xml, err
}

// readReport returns the names and text of an archive's files, and replays its recordings.
func (d *desk) readReport(file string) string {
	check := func(err error) {
		if err != nil {
			d.Broken("%s: %v", file, err)
		}
	}
	data, err := os.ReadFile(file)
	check(err)
	zip, err := gzip.NewReader(bytes.NewReader(data))
	check(err)
	var all strings.Builder
	for archive := tar.NewReader(zip); ; {
		h, err := archive.Next()
		if errors.Is(err, io.EOF) {
			return all.String()
		}
		check(err)
		data, err = io.ReadAll(archive)
		check(err)
		all.WriteString(h.Name + "\n" + string(data))
		if strings.Contains(h.Name, "/recordings/") {
			check(os.WriteFile(file+".recording", data, 0o600))
			d.expect("haven replay "+file+".recording", 0, "→ dead")
		}
	}
}

// fetchOnlyHostPart calls the route for one host's part, as a program other than the CLI may.
func (d *desk) fetchOnlyHostPart(h *sim.Host) {
	socket, _ := d.sockets.Load(d.at)
	transport := &http.Transport{DialContext: socket.(*localSocket).dial, DisableKeepAlives: true}
	var part client.BugReportPart
	err := client.NewAt(transport, "http://local").Get(context.Background(), "", "/v1/hosts/"+string(h.ID)+"/report", &part)
	if err != nil || len(part.Files) == 0 {
		d.Broken("the part of %s: %v %s", h.ID, err, part.Missing)
	}
}

func TestBugReportWithAndWithoutMaster(t *testing.T) {
	dir := t.TempDir()
	var console, hung atomic.Bool
	var log atomic.Value
	whenReady(t, func(s *sim.Scenario) {
		installed(3, setup.Plan{})(s)
		s.Wrap = func(h *sim.Host, deps *agent.Deps) {
			deps.Hypervisor.Libvirt = withConsole{deps.Hypervisor.Libvirt, &console}
			deps.Recordings = flight.Dir(filepath.Join(dir, string(h.ID)))
			deps.Logs.Libvirt = func(context.Context) ([]byte, error) { return []byte("libvirtd: " + log.Load().(string)), nil }
			deps.Logs.Haven = func(context.Context) ([]byte, error) {
				if hung.Load() {
					time.Sleep(20 * time.Second)
				}
				return []byte(log.Load().(string)), nil
			}
		}
	}, func(d *desk) {
		mustChange(d.Cluster, client.SettingsAct{Secrets: map[string]string{"spare": typedPassword}})
		token := regexp.MustCompile(`haven_\w+`).FindString(d.expect("haven token create ci --role viewer", 0))
		secrets := []string{typedPassword, consolePassword, token}
		log.Store("leaked " + strings.Join(secrets, "\nleaked "))
		report := func(name, says string, has ...string) {
			file := filepath.Join(dir, name)
			console.Store(true)
			d.expect("haven report -f "+file, 0, says)
			console.Store(false)
			text := d.readReport(file)
			for _, want := range append(has, says, "cluster/doctor.json", "cluster/status.json", "cluster/incidents/", "versions.json", "settings.json") {
				if !strings.Contains(text, d.fill(want)) {
					t.Errorf("report %s lacks %q", name, want)
				}
			}
			for _, secret := range secrets {
				if strings.Contains(text, secret) {
					t.Errorf("report %s has the secret %q", name, secret)
				}
			}
		}
		d.h.PowerOff(false)
		d.Recovered(time.Minute, d.h.N())
		d.Sleep(10 * time.Second)
		master := d.at
		for _, h := range d.Hosts() {
			if h != master && h != d.h {
				d.at = h
			}
		}
		report("first", "{host} is missing", "2 of 3 hosts", "leaked [redacted]", string(master.ID)+"/recordings/",
			"libvirtd: leaked [redacted]", "status.txt\n{host}", "doctor.txt", "cluster/audit.json", "created the API token")
		d.Sleep(5 * time.Second)
		d.expect("haven audit", 0, "root collected a bug report")
		d.expect("haven report -f "+filepath.Join(dir, "first"), cli.ExitFailed, "already exists")
		d.expect("haven report kvm-9", cli.ExitFailed, "kvm-9")
		master.KillAgent()
		d.Sleep(30 * time.Second)
		report("alone", "There was no master", "1 of 3 hosts", "leaked [redacted]")
		hung.Store(true)
		report("hung", "could not be read in time")
		master.StartAgent()
		d.Sleep(30 * time.Second)
		if n := strings.Count(d.expect("haven audit", 0), "collected a bug report"); n != 4 {
			t.Errorf("the audit log has %d reports, want 4 with those made without a master", n)
		}
		hung.Store(false)
		d.expect("haven audit", 0, "!bug report from")
		d.Sleep(5 * time.Minute)
		d.fetchOnlyHostPart(master)
		d.Sleep(5 * time.Second)
		d.expect("haven audit", 0, "root collected a bug report from "+string(master.ID))
	})
}
