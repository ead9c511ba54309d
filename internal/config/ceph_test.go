package config_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/haven-ha/haven/internal/config"
)

// withStorageDevice parses a configuration with one device in fencing.storage, and more keys for
// its two hosts.
func withStorageDevice(device, a, b string) (*config.Config, error) {
	head, _, _ := strings.Cut(storageBase, "hosts:")
	return config.Parse("haven.yaml", []byte(head+"fencing: {storage: [san], devices: {san: {"+device+"}}}\nhosts:\n"+
		"  a: {address: 10.0.0.1, "+a+"}\n  b: {address: 10.0.0.2, "+b+"}\n  w: {address: 10.0.0.3, role: witness}\n"))
}

func TestCephDevice(t *testing.T) {
	const device = "driver: ceph, ceph: {user: haven-fence}, covers: {rbd_pools: [vms]}"
	c, err := withStorageDevice(device, "fencing: {devices: {san: {timeout: 5s}}}", "")
	if err != nil {
		t.Fatal(err)
	}
	a, b := c.Hosts["a"].Fencing.Devices["san"], c.Hosts["b"].Fencing.Devices["san"]
	if a.Timeout != 5*time.Second || b.Timeout != 20*time.Second || b.Ceph.User != "haven-fence" || b.Ceph.ProgramPath() != "/usr/bin/ceph" {
		t.Errorf("got %+v and %+v", a, b)
	}
	for _, tt := range []struct{ device, a, want string }{
		{"driver: ceph", "", "does not say which storage"},
		{"driver: ceph, covers: {paths: [/dev/rbd]}", "", "cannot be covered by driver ceph"},
		{"driver: ceph, covers: {rbd_pools: [vms]}, ceph: {user: --help}", "", "not a valid name"},
		{device, "storage_addresses: [10.2.0.1]", "hosts.b.storage_addresses: is missing"},
		{device, "storage_addresses: [10.0.0.2]", "also an address of host b"},
	} {
		if _, err := withStorageDevice(tt.device, tt.a, ""); err == nil || !strings.Contains(err.Error(), tt.want) {
			t.Errorf("%s, %s: got %v, want %q", tt.device, tt.a, err, tt.want)
		}
	}
}

func TestStorageFingerprint(t *testing.T) {
	of := func(key, host string) string {
		c, err := withStorageDevice("driver: command, covers: {paths: [/dev/a]}, command: {program: /usr/sbin/fence_scsi, style: fence-agents, proves: storage, options: {devices: /dev/a, key: ff}}",
			"fencing: {devices: {san: {"+key+"}}}"+host, "")
		if err != nil {
			t.Fatal(err)
		}
		return c.Hosts["a"].StorageFingerprint("san")
	}
	const key = "command: {options: {devices: /dev/a, key: a1}}"
	base := of(key, "")
	if of(key+", timeout: 7s", "") != base {
		t.Error("a timeout changes the fingerprint")
	}
	if of(strings.Replace(key, "a1", "a2", 1), "") == base || of(key, ", storage_addresses: [10.2.0.1]") == base {
		t.Error("another key or address keeps the fingerprint")
	}
}

// A witness has the same configuration, and no Ceph.
func TestMissingCephFilesAreWarnings(t *testing.T) {
	dir := t.TempDir()
	c, err := withStorageDevice("driver: ceph, covers: {rbd_pools: [vms]}, ceph: {program: "+dir+"/program, conf: "+dir+"/conf, keyring: "+dir+"/keyring}", "", "")
	if err != nil {
		t.Fatal(err)
	}
	problems, warnings := c.CheckFiles()
	for _, name := range []string{"/program", "/conf", "/keyring"} {
		if strings.Contains(fmt.Sprint(problems), dir+name) || !strings.Contains(fmt.Sprint(warnings), dir+name) {
			t.Errorf("%s: problems %v, warnings %v", name, problems, warnings)
		}
	}
}

func TestReservationDevice(t *testing.T) {
	for _, tt := range []struct{ agent, options, reader, refused string }{
		{agent: "fence_scsi", options: `devices: "/dev/a,/dev/b", key: "00a1"`, reader: "/usr/bin/sg_persist"},
		{agent: "fence_scsi", options: `devices: "/dev/a,/dev/b", key: a1, sg_persist-path: /opt/sg`, reader: "/opt/sg"},
		{agent: "fence_mpath", options: `devices: "/dev/a, /dev/b", plug: a1`, reader: "/usr/sbin/mpathpersist"},
		{agent: "fence_scsi", options: "key: a1", refused: "does not name its LUNs"},
		{agent: "fence_scsi", options: "devices: /dev/a, plug: a", refused: "is not a key"},
		{agent: "fence_scsi", options: "devices: /dev/a, key: A1", refused: "is not a key"},
		{agent: "fence_scsi", options: `devices: /dev/a, key: "0xa1"`, refused: "is not a key"},
		{agent: "fence_scsi", options: `devices: /dev/a, key: "0"`, refused: "is not a key"},
		{agent: "fence_mpath", options: `devices: /dev/a, key: "00a1"`, refused: "is not a key"},
		{agent: "fence_scsi", options: "devices: /dev/a, key: a1, sg_persist_path: sg", refused: "not an absolute path"},
	} {
		c, err := withStorageDevice("driver: command, covers: {paths: [/dev/a]}, command: {style: fence-agents, proves: storage, program: /usr/sbin/"+tt.agent+"}",
			"fencing: {devices: {san: {command: {options: {"+tt.options+"}}}}}", "fencing: {storage: []}")
		if err != nil || tt.refused != "" {
			if err == nil || tt.refused == "" || !strings.Contains(err.Error(), tt.refused) {
				t.Errorf("%s with %s: got %v, want %q", tt.agent, tt.options, err, tt.refused)
			}
			continue
		}
		r, ok := c.Hosts["a"].Fencing.Devices["san"].Command.Reservation()
		if !ok || r.Key != 0xa1 || r.Reader != tt.reader || !slices.Equal(r.Devices, []string{"/dev/a", "/dev/b"}) {
			t.Errorf("%s with %s: got %+v, %t", tt.agent, tt.options, r, ok)
		}
	}
}
