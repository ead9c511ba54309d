package nfssetup

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"net/netip"
	"strings"
	"testing"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/api/peer"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/config"
	"github.com/haven-ha/haven/internal/testkit/must"
)

const usualMounts = `1 0 8:1 / / rw - ext4 /dev/sda1 rw
2 1 0:30 / /mnt/my\040vms rw - autofs systemd-1 rw
3 2 0:40 / /mnt/my\040vms rw - nfs4 nas:/srv/vms rw,vers=4.2,addr=10.2.0.5
4 1 0:41 / /iso ro - nfs4 other:/iso ro,vers=4.2,addr=10.2.0.9
`

// configWith returns a cluster of two hosts after changes of its settings.
func configWith(t *testing.T, changes ...map[string]string) *config.Config {
	local := must.Value(config.Parse("haven.yaml", []byte(`cluster: c
gossip: {key_file: /k}
api: {ca_file: /a, cert_file: /b, key_file: /c}
helper: {plain: true}
fencing: {action: reboot}
hosts: {a: {address: 10.0.0.11}, b: {address: 10.0.0.12}}`)))(t)
	s := local.Settings()
	for _, set := range changes {
		for key, value := range set {
			s = must.Value(s.Set(key, value))(t)
		}
	}
	return must.Value(local.WithSettings(s, 1))(t)
}

// planWith gives host a the usual mounts. Host b has the given ones, and a disk that links to target.
func planWith(t *testing.T, cfg *config.Config, mounts, target string) (*plan, error) {
	const disk = "/mnt/my vms/db.img"
	found := survey{}
	for i, id := range cfg.HostIDs() {
		su := New(Deps{Config: config.NewLive(cfg), Host: id, Machine: &Machine{
			MountTable: func() string { return []string{usualMounts, mounts}[i] },
			Source: func(_ context.Context, to netip.Addr) (netip.Prefix, error) {
				return netip.ParsePrefix(fmt.Sprintf("10.%d.0.%d/24", to.As4()[1], 11+i))
			},
			HasAddress: func(a netip.Addr) bool { return int(a.As4()[3]) == 11+i },
			Resolve: func(context.Context, []string) (map[string]string, error) {
				return map[string]string{disk: cmp.Or(target, disk)}, nil
			},
		}})
		found[id] = must.Value(su.ServeMounts(t.Context(), id, peer.NFSMountsRequest{Disks: []string{disk}[:i]}))(t)
	}
	server, err := found.chooseServer(netip.Addr{})
	if err != nil {
		return nil, err
	}
	return newPlan(cfg, found, netip.AddrPortFrom(server, config.SSHPort))
}

func TestMountsAreChecked(t *testing.T) {
	edit := func(old, edited string) string { return strings.ReplaceAll(usualMounts, old, edited) }
	for _, tt := range []struct{ mounts, target, want string }{
		{usualMounts, "", "[10.0.0.0/24 10.2.0.0/24] [/mnt/my vms] [{a [10.2.0.11]} {b [10.2.0.12]}] [with two hosts"},
		{usualMounts, "/var/db.img", "b: /mnt/my vms/db.img is mounted from or linked to other storage"},
		{usualMounts + `5 3 8:2 / /mnt/my\040vms/ssd rw - xfs /dev/sdb rw`, "", "b: /mnt/my vms/ssd is mounted from"},
		{usualMounts + "5 1 0:42 / /more rw - nfs nas:/more rw,vers=3,addr=10.2.0.5", "", "/more is not covered"},
		{usualMounts + "5 1 0:42 / /more rw - nfs nas:/more rw,vers=3,addr=10.2.0.5", "/more/db.img", "is linked to /more/db.img, which is not covered"},
		{"", "", "b has no writable mount"},
		{edit("/mnt/", "/srv/"), "", "different paths"},
		{edit(" ro", " rw"), "", "10.2.0.5, 10.2.0.9"},
		{edit("4.2", "4.2,max_connect=2"), "", "max_connect"},
		{edit("4.2", "3"), "", "mount with vers=4.2 on b"},
	} {
		p, err := planWith(t, configWith(t), tt.mounts, tt.target)
		got := fmt.Sprint(err)
		if err == nil {
			got = fmt.Sprint(p.view(""))
		}
		if !strings.Contains(got, tt.want) {
			t.Errorf("got %s, want %q", got, tt.want)
		}
	}
}

func TestServerMustSeeTheHostAndCoverItsMounts(t *testing.T) {
	p, seen := must.Value(planWith(t, configWith(t), usualMounts, ""))(t), []string{"10.2.0.11"}
	type exports = []client.NFSExport
	for want, view := range map[string]client.NFSServerView{
		"<nil>":                   {Seen: seen, Exports: exports{{Path: "/srv", LeftOut: true}, {Path: "/srv/vms"}, {Path: "/srv/vms2", Async: true}}},
		"NAT":                     {Seen: []string{"10.0.0.11"}, Exports: exports{{Path: "/srv/vms"}}},
		"denies it now":           {Seen: seen, Denied: true},
		"does not export":         {Seen: seen, Exports: exports{{Path: "/other"}}},
		"--export /srv/vms/fast":  {Seen: seen, Exports: exports{{Path: "/srv/vms"}, {Path: "/srv/vms/fast", LeftOut: true}}},
		"/r/srv is exported with": {Seen: seen, Exports: exports{{Path: "/r", Root: true}, {Path: "/r/srv", Async: true}}},
	} {
		if err := p.checkView("a", view); !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
}

func TestSettingsKeepOtherDevicesAndAreSafeToRepeat(t *testing.T) {
	hostKey := "SHA256:" + strings.Repeat("A", 43)
	before := map[string]string{
		"fencing.devices.nfs1": "{driver: nfs, nfs: {command: [/bin/other]}, covers: {paths: [/other]}}",
		"fencing.storage":      "[nfs1]", "hosts.b.fencing.storage": "[]", "hosts.b.storage_addresses": "[10.3.0.12]",
	}
	first := must.Value(planWith(t, configWith(t, before), usualMounts, ""))(t).settings(hostKey)
	cfg := configWith(t, before, first)
	a, b := cfg.Hosts["a"], cfg.Hosts["b"]
	got := fmt.Sprint(a.Fencing.Storage, a.StorageAddresses, b.Fencing.Storage, b.StorageAddresses, cfg.Settings().SecretNames())
	if got != "[nfs1 nfs2] [10.2.0.11] [nfs2] [10.2.0.12 10.3.0.12] [nfs-ssh-key]" {
		t.Errorf("got %s", got)
	}
	second := must.Value(planWith(t, cfg, usualMounts, ""))(t).settings(hostKey)
	if changes := cfg.Settings().Diff(configWith(t, before, first, second).Settings()); len(changes) > 0 {
		t.Errorf("the second run changes %v", changes)
	}
	overlap := configWith(t, before, map[string]string{"fencing.devices.nfs1.covers.paths": "[/mnt/my vms]"})
	if _, err := planWith(t, overlap, usualMounts, ""); !strings.Contains(fmt.Sprint(err), "nfs1 already covers") {
		t.Errorf("a second device for one mount: %v", err)
	}
}

func TestRefusingAndSilentHostsAreNamed(t *testing.T) {
	refusal := &client.Error{Status: http.StatusConflict, Detail: "it has no key"}
	err := eachHost([]haven.HostID{"a", "b", "c", "d"}, func(i int, _ haven.HostID) error {
		return callError([]error{nil, refusal, refusal, context.DeadlineExceeded}[i])
	})
	for _, want := range []string{"b, c: it has no key", "d: the agent does not answer"} {
		if !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
}

func TestOutdatedSettingsAreRefused(t *testing.T) {
	enabled := must.Value(planWith(t, configWith(t), usualMounts, ""))(t).settings("SHA256:" + strings.Repeat("A", 43))
	mounts := usualMounts + "5 1 0:42 / /more rw - nfs4 nas:/more rw,vers=4.2,addr=10.2.0.5"
	for want, change := range map[string]map[string]string{
		"haven config set storage_addresses=10.2.0.12,10.3.0.12 --host b": {"hosts.b.storage_addresses": "[10.2.0.99, 10.3.0.12]"},
		"/more, which is not mounted from 10.2.0.5 on a;":                 {"fencing.devices.nfs1.covers.paths": "[/mnt/my vms, /more]"},
	} {
		if _, err := planWith(t, configWith(t, enabled, change), mounts, ""); !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
}

func TestCheckedMountsAreRecordedByTheirPathOnTheServer(t *testing.T) {
	before := map[string]string{"hosts.a.checked_nfs_mounts": "['fd00::5:/other', '10.2.0.5:/old']", "hosts.b.storage_addresses": "10.2.0.12"}
	p := must.Value(planWith(t, configWith(t, before), usualMounts, ""))(t)
	if err := p.checkView("a", client.NFSServerView{Seen: []string{"10.2.0.11"}, Exports: []client.NFSExport{{Path: "/my root", Root: true}}}); err != nil {
		t.Fatal(err)
	}
	cfg := configWith(t, before, p.settings("SHA256:"+strings.Repeat("A", 43)))
	if a := cfg.Hosts["a"]; fmt.Sprint(a.CheckedNFSMounts) != "[10.2.0.5:/my root/srv/vms fd00::5:/other]" || a.AwaitsNFSCheck("nfs1") {
		t.Errorf("a has %v", a.CheckedNFSMounts)
	}
	if !cfg.Hosts["b"].AwaitsNFSCheck("nfs1") {
		t.Error("b counts as checked because it has storage_addresses")
	}
	if _, err := cfg.Settings().Set("hosts.b.checked_nfs_mounts", "[/srv]"); !strings.Contains(fmt.Sprint(err), "ADDRESS:/PATH") {
		t.Errorf("an entry without a server: %v", err)
	}
}
