package config_test

import (
	"slices"
	"strings"
	"testing"

	"github.com/haven-ha/haven/internal/config"
)

const releaseSteps = `lock_release:
  - {name: all, paths: [/mnt], command: [/bin/release, "{addresses}"]}
  - {name: nfs1, paths: [/mnt/nfs1, /srv/vms/], command: [/bin/release, "--host={host}", "--from={addresses}", "{{x}}", "{addresses}"], timeout: 3s}
`

func parseWith(t *testing.T, more, storage string) (*config.Config, error) {
	t.Helper()
	text := strings.Replace(sharedBase, "10.0.0.12}", "10.0.0.12"+storage+"}", 1)
	return config.Parse("haven.yaml", []byte(text+more))
}

func TestLockReleaseForAndArgv(t *testing.T) {
	c, err := parseWith(t, releaseSteps, ", storage_addresses: [10.9.0.12, 'fd00::12']")
	if err != nil {
		t.Fatal(err)
	}
	for path, want := range map[string]string{
		"/mnt/nfs1": "nfs1", "/mnt/nfs1/a.img": "nfs1", "/srv/vms/a.img": "nfs1", "/mnt/nfs10/a.img": "all",
		"/srv": "", "/srv/vms2": "", "/srv/vms/../a.img": "", "": "",
	} {
		if s, ok := c.LockReleaseFor(path); s.Name != want || ok != (want != "") {
			t.Errorf("%q is covered by %q (%v), want %q", path, s.Name, ok, want)
		}
	}
	want := []string{"/bin/release", "--host=kvm-02", "--from=10.9.0.12,fd00::12", "{x}", "10.9.0.12", "fd00::12"}
	if got := c.LockRelease[1].Argv(c.Hosts["kvm-02"]); !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
	if got, want := c.LockRelease[0].Argv(c.Hosts["kvm-01"]), []string{"/bin/release", "10.0.0.11"}; !slices.Equal(got, want) {
		t.Errorf("without storage_addresses: got %q, want %q", got, want)
	}
}

func TestLockReleaseRefused(t *testing.T) {
	step := func(rest string) string { return "lock_release: [{name: a, " + rest + "}]\n" }
	for _, tt := range []struct{ more, storage, want string }{
		{step(`paths: [/mnt], command: []`), "", "command: is empty"},
		{step(`paths: [/mnt]`), "", "command: is missing"},
		{step(`paths: [], command: [/bin/x, "{host}"]`), "", "paths: is empty"},
		{step(`paths: [/mnt], command: ["ssh nfs {host}"]`), "", "not the absolute path"},
		{step(`paths: [/mnt], command: [/bin/x, "{address}"]`), "", "unknown placeholder"},
		{step(`paths: [/mnt], command: [/bin/x, "{{host}}"]`), "", "does not say which host"},
		{step(`paths: [/mnt], command: [/bin/x, "{host}"], test_command: [/bin/x, "{host}"]`), "", "test_command: is the command of a step"},
		{step(`paths: [/mnt], command: [/bin/x, "{host}"], test_command: [x]`), "", "not the absolute path"},
		{strings.Replace(releaseSteps, "name: all", "name: nfs1", 1), "", "name of another step"},
		{"", ", storage_addresses: [10.0.0.13]", "also an address of host kvm-03"},
		{"  kvm-04: {address: 10.0.0.14, storage_addresses: ['::ffff:10.9.0.1']}\n", ", storage_addresses: [10.9.0.1]", "also an address of host kvm-02"},
	} {
		if _, err := parseWith(t, tt.more, tt.storage); err == nil || !strings.Contains(err.Error(), tt.want) {
			t.Errorf("%s%s: got %v, want %q", tt.more, tt.storage, err, tt.want)
		}
	}
}

// Hosts of both versions compare fingerprints during an upgrade. The values are those of the former version.
func TestLockReleaseFingerprints(t *testing.T) {
	unused, err := parseWith(t, "", "")
	if err != nil {
		t.Fatal(err)
	}
	used, err := parseWith(t, releaseSteps, ", storage_addresses: [10.9.0.12]")
	if err != nil {
		t.Fatal(err)
	}
	for section, former := range map[string]string{"fencing": "90509285044937f3", "hosts": "da0ae18a487412a5"} {
		if got := unused.SectionFingerprints()[section]; got != former {
			t.Errorf("%s without the keys: got %s, want %s", section, got, former)
		}
	}
	for _, section := range []string{"lock_release", "hosts"} {
		if was := unused.SectionFingerprints()[section]; was == "" || was == used.SectionFingerprints()[section] {
			t.Errorf("%s does not change when the keys are used", section)
		}
	}
}
