//go:build lab

package scenarios

import (
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/test/lab"
	"github.com/haven-ha/haven/test/real/fakecloudstack"
)

const cloudStackAddress = "127.0.0.1:8080"

// cloudStackSite is a cluster with a fake CloudStack that starts real, transient domains.
type cloudStackSite struct {
	*site
	cloud *fakecloudstack.Server
}

// TestCloudStackTrial follows "Try it on one host" in docs/recipes/cloudstack.md.
func TestCloudStackTrial(t *testing.T) {
	t.Parallel()
	s := newCloudStackSite(t)
	victim, master := s.slave(), s.master()
	ha, plain := s.deploy("trial-ha", true, victim), s.deploy("trial-plain", false, victim)
	run := func(want string, args ...string) {
		t.Helper()
		if out, code := s.haven(master, args...); code != 0 || !strings.Contains(out, want) {
			t.Fatalf("haven %s: exit %d, want 0 and %q", args[0], code, want)
		}
	}
	run(victim.Name, "fence", "test", victim.Name)
	run("trial-plain", "drill", "--fail", victim.Name)

	s.cloud.Do(func() { s.cloud.PowerOff(victim.Name) })
	run(victim.Name, "fence", "off", victim.Name, "--force", "--by", "ana", "--reason", "CloudStack trial")
	s.await(victim, "Disconnected", "Degraded")
	id := string(s.incident(victim, victim).ID)
	ask(s.site, 2*time.Minute, "/v1/incidents/"+id, "both VMs to be recovered", func(in client.Incident) bool {
		return len(in.VMs) == 2 && in.VMs[0].Phase == "recovered" && in.VMs[1].Phase == "recovered"
	}, victim)

	run(victim.Name, "fence", "on", victim.Name, "--reason", "CloudStack trial")
	s.cloud.Do(func() { s.cloud.PowerOn(victim.Name) })
	s.await(victim, "Up", "Enabled")
	s.once(2, ha, plain)
}

func newCloudStackSite(t *testing.T) *cloudStackSite {
	var names []string
	s := &cloudStackSite{site: newSite(t, options{moreFor: func(hosts []lab.HostInfo) string {
		for _, h := range hosts {
			for file, key := range map[string]string{"cloudstack.key": fakecloudstack.APIKey, "cloudstack.secret": fakecloudstack.SecretKey} {
				if err := os.WriteFile(filepath.Join(h.ConfigDir, file), []byte(key), 0o600); err != nil {
					t.Error(err)
				}
			}
		}
		return `platform: {type: cloudstack, url: "http://` + cloudStackAddress + `/client/api",` +
			" api_key_file: /etc/haven/cloudstack.key, secret_key_file: /etc/haven/cloudstack.secret}"
	}})}
	for _, h := range s.lab.Hosts() {
		names = append(names, h.Name)
	}
	s.cloud = fakecloudstack.New(1, t.Errorf, names...)
	s.cloud.OnStart = func(v *fakecloudstack.VM, h *fakecloudstack.Host) {
		if err := s.create(v.Name, s.lab.Hosts()[slices.Index(names, h.Name)]); err != nil {
			t.Error(err)
		}
	}
	server := &http.Server{Handler: s.cloud}
	t.Cleanup(func() { _ = server.Close() })
	for _, h := range s.lab.Hosts() {
		listener, err := h.Netns().Listen("tcp", cloudStackAddress)
		s.ok(err)
		go func() { _ = server.Serve(listener) }()
	}
	s.whole()
	return s
}

// create starts a transient domain, as CloudStack's agent does.
func (s *cloudStackSite) create(name string, h *lab.Host) error {
	_, err := h.Virsh(s.t.Context(), "create", filepath.Join(lab.HostStorePath, name+".xml"))
	return err
}

// deploy starts a VM, and waits until Haven lists it as CloudStack's.
func (s *cloudStackSite) deploy(name string, ha bool, h *lab.Host) *lab.Guest {
	g, err := s.lab.NewGuest(lab.GuestConfig{Name: name, Slow: true, Metadata: `<cs:instance xmlns:cs="http://cloudstack.apache.org/instance"/>`})
	s.ok(err)
	s.ok(os.WriteFile(filepath.Join(s.lab.ExportDir(), name+".xml"), []byte(g.XML), 0o644))
	s.cloud.Do(func() { s.cloud.Deploy(fakecloudstack.VM{ID: g.UUID, Name: name, HA: ha}, h.Name) })
	s.ok(s.create(name, h))
	s.vm(time.Minute, g, "listed", func(v client.VM) bool { return v.RecoveredBy == haven.ManagerCloudStack && v.State == haven.VMRunning })
	s.once(1, g)
	return g
}

func (s *cloudStackSite) await(h *lab.Host, status, resourceState string) {
	s.eventually(2*time.Minute, h.Name+" to be "+status+" and "+resourceState, func() (is bool) {
		s.cloud.Do(func() {
			is = s.cloud.Host(h.Name).Status == status && s.cloud.Host(h.Name).ResourceState == resourceState
		})
		return is
	})
}
