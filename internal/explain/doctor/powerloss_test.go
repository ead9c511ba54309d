package doctor

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/config"
)

func TestPowerLossAdvice(t *testing.T) {
	nfs, rbd := WritePlace{Kind: StorageNFS, Name: "/srv"}, WritePlace{Kind: StorageRBD, Name: "vms"}
	covered := WritePlace{Kind: StorageNFS, Name: "/srv", Covered: true}
	free := Watchdog{Present: []string{"/dev/watchdog"}}
	for name, c := range map[string]struct {
		writes   []WritePlace
		watchdog Watchdog
		weight   Weight
		want     []string // in this order
		not      string
	}{
		"NFS":  {[]WritePlace{nfs}, free, Warn, []string{"VMs on /srv would wait", "driver: nfs", `paths: ["/srv"]`, "Cost:", "Otherwise", "device: auto"}, "First"},
		"Ceph": {[]WritePlace{rbd, covered}, free, Warn, []string{"driver: ceph", `rbd_pools: ["vms"]`, "Cost:"}, "/srv"},
		"LUNs": {
			[]WritePlace{{Kind: StorageDevice, Name: "/dev/b"}, {Kind: StorageDevice, Name: "/dev/a"}},
			free, Warn,
			[]string{"fence_scsi", `paths: ["/dev/a", "/dev/b"]`, `devices: "/dev/a,/dev/b"`},
			"First",
		},
		"other storage":     {[]WritePlace{{Kind: StorageOther, Name: "/gluster"}}, free, Warn, []string{"/gluster", "device: auto", "Cost:"}, "storage: ["},
		"no watchdog":       {[]WritePlace{nfs}, Watchdog{}, Warn, []string{"First load the driver of a hardware watchdog on kvm-01, kvm-02, kvm-03, with 'systemctl enable --now haven-watchdog-driver@"}, "First stop"},
		"virtual hosts":     {[]WritePlace{nfs}, Watchdog{Virtual: true}, Warn, []string{"haven fence confirm", "unsafe on a virtual machine"}, "device: auto"},
		"left out":          {[]WritePlace{nfs}, Watchdog{LeftOut: true}, Warn, []string{"switched off for kvm-01", "First load", "Remove fencing.watchdog.device"}, "device: auto"},
		"only softdog":      {[]WritePlace{nfs}, Watchdog{Present: free.Present, Unusable: "software"}, Warn, []string{"First load"}, "First stop"},
		"watchdog in use":   {[]WritePlace{nfs}, Watchdog{Present: free.Present, Users: []string{"sbd"}}, Warn, []string{"First stop"}, "First load"},
		"watchdog is armed": {[]WritePlace{rbd}, Watchdog{Configured: "auto"}, OK, []string{"restart without", "faster", "driver: ceph"}, "wait"},
		"switched outlets":  {[]WritePlace{nfs}, free, OK, []string{"restart without"}, "wait"},
		"all covered":       {[]WritePlace{covered}, free, OK, []string{"restart without"}, "Merge"},
	} {
		t.Run(name, func(t *testing.T) {
			s := healthy()
			outcome := client.FailureOutcome{Recovers: haven.TriOf(c.weight == OK), Causes: []client.Cause{client.CausePowerLoss}}
			s.Cluster.Readiness = &client.Readiness{}
			for i := range s.Facts[:3] {
				s.Facts[i].VMs.Writes, s.Facts[i].Watchdog = c.writes, c.watchdog
				s.Cluster.Readiness.Hosts = append(s.Cluster.Readiness.Hosts, client.HostReadiness{Host: s.Facts[i].Host, PowerLoss: outcome})
			}
			found := slices.DeleteFunc(Examine(*s).Findings, func(f Finding) bool { return f.Check != "power-loss" })
			if len(found) != 1 || found[0].Weight != c.weight || len(found[0].Hosts) != 3 {
				t.Fatalf("want one finding of weight %s for three hosts, got %+v", c.weight, found)
			}
			text := found[0].Found + " " + found[0].Advice
			rest := text
			for _, want := range c.want {
				var ok bool
				if _, rest, ok = strings.Cut(rest, want); !ok {
					t.Fatalf("%q is missing or out of order in: %s", want, text)
				}
			}
			if strings.Contains(text, c.not) {
				t.Errorf("%q in: %s", c.not, text)
			}
		})
	}
}

func TestAdvisedSettingsAreValid(t *testing.T) {
	const base = `cluster: c
gossip: {key_file: /etc/haven/key}
api: {ca_file: /etc/haven/ca, cert_file: /etc/haven/crt, key_file: /etc/haven/tls}
helper: {plain: true}
heartbeat: {stores: [{name: s, type: dir, path: /srv/.haven}]}
hosts:
`
	for _, p := range []proofMethod{
		watchdogProof(FastWatchdog, 0), watchdogProof(PatientWatchdog, 0), storageProof(StorageRBD, []string{"vms", "true"}),
		storageProof(StorageNFS, []string{"/srv/my vms, #1"}), storageProof(StorageDevice, []string{"/dev/a", "/dev/b"}),
	} {
		var hosts strings.Builder
		for _, n := range []string{"1", "2", "3"} {
			fmt.Fprintf(&hosts, "  h%s: {address: 10.0.0.%s, fencing: {%s}}\n", n, n, strings.ReplaceAll(p.perHost, "N", n))
		}
		if _, err := config.Parse("haven.yaml", []byte(base+hosts.String()+"fencing: {"+p.setting+"}\n")); err != nil {
			t.Errorf("%s: %v", p.setting, err)
		}
	}
}

func TestWritePlaces(t *testing.T) {
	const mounts = "1 0 8:1 / / rw - ext4 /dev/sda1 rw\n2 1 0:40 / /srv rw - nfs4 s:/vms rw,vers=4.2,proto=tcp\n3 1 0:41 / /gl rw - fuse.glusterfs s:/v rw\n"
	var got []WritePlace
	for _, target := range []haven.WriteTarget{
		{Path: "/srv/a.img"}, {Path: "/srv/x/b.img"}, {RBDPool: "vms"}, {Path: "/dev/sdb"}, {Path: "/gl/c.img"}, {Path: "/var/d.img"}, {Other: "a PCI device"},
	} {
		got = AddWritePlace(got, target, false, mounts)
	}
	want := []WritePlace{
		{Kind: StorageNFS, Name: "/srv", Sessions: true},
		{Kind: StorageRBD, Name: "vms"},
		{Kind: StorageDevice, Name: "/dev/sdb"},
		{Kind: StorageOther, Name: "/gl"},
		{Kind: StorageOther, Name: "/var/d.img"},
		{Kind: StorageOther, Name: "a PCI device"},
	}
	if !slices.Equal(got, want) {
		t.Errorf("got %+v", got)
	}

	// A full list still shows that something is not covered.
	got = nil
	for i := range 100 {
		got = AddWritePlace(got, haven.WriteTarget{Path: fmt.Sprint("/dev/lun", i)}, i < 99, mounts)
	}
	if len(got) > maxWritePlaces+2 || got[len(got)-1].Covered {
		t.Errorf("got %+v", got)
	}
}

// The command in the advice for a cluster with settings in the ledger works as it stands.
func TestAdvisedCommandsAreValid(t *testing.T) {
	local, err := config.ParseLocal("haven.yaml", []byte(`cluster: c
gossip: {key_file: /etc/haven/key}
api: {ca_file: /etc/haven/ca, cert_file: /etc/haven/crt, key_file: /etc/haven/tls}
allowed_programs: [/usr/sbin/fence_scsi]`))
	if err != nil {
		t.Fatal(err)
	}
	for _, p := range []proofMethod{
		watchdogProof(FastWatchdog, 0), watchdogProof(PatientWatchdog, 0), storageProof(StorageRBD, []string{"vms"}), storageProof(StorageDevice, []string{"/dev/a"}),
	} {
		advice := p.advice(true)
		settings, err := config.ParseSettings("s", []byte("cluster: c\nhelper: {plain: true}\nheartbeat: {stores: [{name: s, type: dir, path: /srv/.haven}]}\nhosts: {h1: {address: 10.0.0.1}}"))
		for _, m := range regexp.MustCompile(`'([^' ]+)=([^']+)'`).FindAllStringSubmatch(advice, -1) {
			if err == nil {
				settings, err = settings.Set(strings.Replace(m[1], "HOST", "h1", 1), strings.Replace(m[2], `"N"`, `"1"`, 1))
			}
		}
		if err != nil {
			t.Fatalf("%s: %v", advice, err)
		}
		c, err := local.WithSettings(settings, 1)
		if err != nil || len(c.DisallowedPrograms()) > 0 || c.Fencing.Watchdog.Device == "" && len(c.Fencing.Storage) == 0 || !strings.Contains(advice, "haven config set '") {
			t.Errorf("%s: %v", advice, err)
		}
	}
}

func TestProposalForANewCluster(t *testing.T) {
	f := Facts{Host: "h1", Config: Config{SettingsInLedger: true}, Stores: []Store{{Mount: &Mount{Point: "/mnt/nfs1", Type: "nfs4"}}}}
	nfs, watchdog, _ := strings.Cut(ProposePowerLossProof(f), "Otherwise:")
	if !regexp.MustCompile(`Run: haven nfs setup.*First load.* config set `).MatchString(nfs + watchdog) {
		t.Errorf("the steps are not in order: %s %s", nfs, watchdog)
	}
	if strings.Contains(nfs, "allowed_programs") || !strings.Contains(watchdog, "First load the driver") || strings.Contains(nfs+watchdog, "Merge") {
		t.Errorf("%s Otherwise: %s", nfs, watchdog)
	}
}

func TestBlocklistIsProposedForAStoreInCeph(t *testing.T) {
	f := Facts{Host: "h1", Config: Config{SettingsInLedger: true}, Stores: []Store{{Type: "block", Place: "/dev/rbd/vms/haven"}}}
	best, _, _ := strings.Cut(ProposePowerLossProof(f), "Otherwise:")
	if !strings.Contains(best, `rbd_pools: ["vms"]`) || !strings.Contains(best, "docs/recipes/ceph.md") {
		t.Errorf("got %q", best)
	}
}

func TestFastTimingIsAdvisedOnlyWithSeparateLinks(t *testing.T) {
	shared, witness := Facts{VMs: &VMManager{}}, Facts{}
	separate := Facts{VMs: &VMManager{}, Watchdog: Watchdog{SeparateLinks: true}}
	for want, hosts := range map[string][]Facts{
		"silence: 3s.*Cost:.*fast timing is advised.*silence: 450s.*Cost:":    {separate, separate, witness},
		"silence: 450s.*Cost:.*patient timing is advised.*silence: 3s.*Cost:": {separate, shared},
	} {
		if got := watchdogAdvice(&Collected{Facts: hosts}, nil); !regexp.MustCompile(want).MatchString(got) {
			t.Errorf("%s does not match %s", got, want)
		}
	}
}

func TestNoWatchdogIsProposedForAVirtualMachine(t *testing.T) {
	advice := ProposePowerLossProof(Facts{Host: "h1", Watchdog: Watchdog{Virtual: true}, Stores: []Store{{}}})
	if strings.Contains(advice, "watchdog: {") || !strings.Contains(advice, "haven fence confirm") {
		t.Errorf("got %q", advice)
	}
}

func TestProposedSilenceFitsTheOtherTimings(t *testing.T) {
	advice := ProposePowerLossProof(Facts{Host: "h1", Config: Config{LeastSilence: 14 * time.Second}, Stores: []Store{{}}})
	if !strings.Contains(advice, "silence: 14s") || !strings.Contains(advice, "every store for 22 s") {
		t.Errorf("got %q", advice)
	}
}
