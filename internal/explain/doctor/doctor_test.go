package doctor

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/test/contract/wording"
)

var now = time.Date(2026, 12, 18, 12, 0, 0, 0, time.UTC)

// healthy is a cluster of three hosts in two zones with a witness in a third, of which
// nothing bad can be said.
func healthy() *Collected {
	s := &Collected{By: "kvm-01", Now: now, Cluster: Cluster{
		Master: "kvm-01", Voters: []haven.HostID{"kvm-01", "kvm-02", "wit"},
		Capacity: &client.Capacity{Failures: 1, Survives: haven.Yes, Sentence: "All VMs would find a host if any 1 host failed."},
	}}
	s.Cluster.Readiness = &client.Readiness{}
	for _, id := range []haven.HostID{"kvm-01", "kvm-02", "kvm-03"} {
		s.Cluster.Readiness.Hosts = append(s.Cluster.Readiness.Hosts, client.HostReadiness{Host: id, PowerLoss: client.FailureOutcome{Recovers: haven.Yes}})
	}
	hosts := []Member{{Host: "kvm-01", Zone: "a"}, {Host: "kvm-02", Zone: "b"}, {Host: "kvm-03", Zone: "b"}, {Host: "wit", Role: haven.RoleWitness, Zone: "c"}}
	for _, h := range hosts {
		f := Facts{
			Host: h.Host, Version: "v1", Agent: true, GossipKey: "k1",
			Config:       Config{SectionFingerprints: map[string]string{"detection": "1", "hosts": "2"}, Hosts: hosts, Notifies: haven.Yes},
			Clock:        Clock{Synchronised: haven.Yes},
			Certificates: []Certificate{{File: "/etc/haven/host.pem", Subject: string(h.Host), ExpiresAt: now.Add(300 * 24 * time.Hour)}},
			Data:         Volume{Path: "/var/lib/haven", FreeMiB: 90000, TotalMiB: 100000},
		}
		for _, to := range hosts {
			if to.Host != h.Host {
				f.Reach = append(f.Reach, Reach{To: to.Host, API: AnswerOpen, GossipTCP: AnswerOpen, GossipUDP: AnswerOpen, Helper: AnswerOpen})
			}
		}
		if h.Role != haven.RoleWitness {
			nfs := Mount{Point: "/srv", Type: "nfs4", Options: []string{"rw", "hard", "local_lock=none"}}
			f.Stores = []Store{{Name: "nfs1", Type: "dir", Place: "/srv/.haven", Read: 3, Write: 4, Limit: 2000, Mount: &nfs}}
			f.Disks = []DiskDir{{Mount: nfs, VMs: []string{"web"}}}
			f.Locks = []LockPlace{{Mount: nfs, ReleaseStepName: "filer", Step: ReleasePrediction{Verified: true}}}
			f.VMs = &VMManager{Took: 20, QEMU: "7.2." + h.Zone, Libvirt: "9.0.0", Writes: []WritePlace{{Kind: StorageNFS, Name: "/srv"}}}
			f.VMs.Inherited = []Inheritance{{Name: "win-" + string(h.Host), LocalTime: true, CPU: true}}
			f.Traits = Traits{TimeZone: "UTC+01:00/+02:00", CPULevel: 3, Nested: haven.Yes}
			f.Networks = healthyNetworks(h.Host)
			f.Boot = Boot{GateEnabled: haven.Yes, LibvirtGuestsEnabled: haven.Yes, OnShutdown: "shutdown"}
			f.Watchdog = Watchdog{Configured: "/dev/watchdog", Present: []string{"/dev/watchdog"}, View: &client.WatchdogView{State: "armed"}}
			s.Devices = append(s.Devices, Devices{Host: h.Host, Devices: []client.DeviceStatus{{Device: "bmc", Level: 1, Tested: now, Trusted: true, Restore: "on"}}})
		}
		if h.Host != s.By {
			s.Clocks = append(s.Clocks, Offset{Host: h.Host, Ahead: 3 * time.Millisecond, Margin: time.Millisecond})
		}
		s.Facts = append(s.Facts, f)
	}
	return s
}

func TestHealthy(t *testing.T) {
	r := Examine(*healthy())
	checked := map[string]bool{}
	for _, f := range r.Findings {
		checked[f.Check] = true
		if f.Weight != OK {
			t.Errorf("a healthy cluster: %+v", f)
		}
	}
	// Whatever is looked at is told with --all.
	for _, c := range Checks() {
		if !checked[c] {
			t.Errorf("check %s says nothing about a healthy cluster", c)
		}
	}
	if r.Worst() != OK {
		t.Errorf("worst is %s", r.Worst())
	}
}

// TestEachFactCounts changes one fact of a healthy cluster at a time.
func TestEachFactCounts(t *testing.T) {
	one := func(s *Collected) *Facts { return &s.Facts[1] } // kvm-02
	device := func(change func(*client.DeviceStatus)) func(*Collected) {
		return func(s *Collected) { change(&s.Devices[1].Devices[0]) }
	}
	disk := func(option string) func(*Collected) {
		return func(s *Collected) { one(s).Disks[0].Mount.Options = []string{"rw", option} }
	}
	locks := func(option string) func(*Collected) {
		return func(s *Collected) {
			one(s).Locks = []LockPlace{{Mount: Mount{Point: "/srv", Type: "nfs", Options: []string{option}}}}
		}
	}
	tested := func(o LockOutcome) func(*Collected) {
		return func(s *Collected) {
			s.LockTests = []LockTest{{Mount: "/srv", Holder: "kvm-01", Peer: "kvm-02", Outcome: o, Detail: "the cause"}}
		}
	}
	failover := func(p client.FailoverProblem) func(*Collected) {
		p.Name, p.Hosts, p.Problem = "web", []haven.HostID{"kvm-02"}, "no bridge br7"
		return func(s *Collected) { s.Cluster.Capacity = &client.Capacity{Problems: []client.FailoverProblem{p}} } // host_failures is 0
	}
	tests := []struct {
		name   string
		change func(*Collected)
		want   string // weight, check, hosts and a part of what was found
	}{
		{"no proof without the BMC", func(s *Collected) { s.Cluster.Readiness.Hosts[1].PowerLoss.Recovers = haven.No }, "warn power-loss [kvm-02] would wait for an operator"},
		{"host silent", func(s *Collected) {
			s.Facts = slices.Delete(s.Facts, 1, 2)
			s.SilentHosts = []SilentHost{{"kvm-02", "it did not answer in time"}}
			for i := range s.Facts {
				for k := range s.Facts[i].Reach {
					if r := &s.Facts[i].Reach[k]; r.To == "kvm-02" {
						r.API, r.GossipTCP, r.GossipUDP = AnswerSilent, AnswerSilent, AnswerSilent
					}
				}
			}
		}, "fail agent [kvm-02] did not respond"},
		{"spanning tree", func(s *Collected) { one(s).Networks[0].Blocks = 30 * time.Second }, "warn networks [kvm-02] each new port of the bridge br0 for 30 s"},
		{"other MTU", func(s *Collected) { one(s).Networks[0].MTU = 9000 }, "warn networks [] MTU of the bridge br0: 1500 on kvm-01, kvm-03; 9000 on kvm-02"},
		{"VLAN filtering", func(s *Collected) { one(s).Networks[0].VLANFiltering = true }, "warn networks [] enabled on kvm-02"},
		{"other NAT subnet", func(s *Collected) { one(s).Networks[1].Addressing = "nat 192.168.124.1/24" }, "warn networks [] addresses of the libvirt network default"},
		{"no DHCP reservation", func(s *Collected) { one(s).Networks[1].Reservations = nil }, "warn networks [kvm-02] 192.168.122.5 for"},
		{"other time zone", func(s *Collected) {
			one(s).Traits.TimeZone = "UTC+00:00"
			s.Facts[0].VMs.Inherited, s.Facts[2].VMs.Inherited = nil, nil
		}, "warn failover [kvm-02] on kvm-01, kvm-03, win-kvm-02 would start in another time zone"},
		{"older CPUs", func(s *Collected) { s.Facts[0].Traits.CPULevel, s.Facts[2].Traits.CPULevel = 2, 2 }, "warn failover [kvm-02] below x86-64-v3"},
		{"no nesting", func(s *Collected) { s.Facts[0].Traits.Nested, s.Facts[2].Traits.Nested = haven.No, haven.Unknown }, "warn failover [kvm-02] on kvm-01, win-kvm-02 would lose nested"},
		{"the host's SMBIOS", func(s *Collected) { one(s).VMs.Inherited[0].SMBIOS = true }, "warn failover [kvm-02] serial number"},
		{"no agent", func(s *Collected) { one(s).Agent, one(s).NoAgent = false, "nothing listens" }, "fail agent [kvm-02] nothing listens"},
		{"bad configuration", func(s *Collected) { one(s).Config.Problems = []Problem{{At: "x:3: raft", What: "is wrong"}} }, "fail config [kvm-02] x:3: raft: is wrong"},
		{"doubtful configuration", func(s *Collected) { one(s).Config.Warnings = []Problem{{What: "is odd"}} }, "warn config [kvm-02] is odd"},
		{"missing other address", func(s *Collected) { one(s).Config.MissingOtherAddresses = []string{"10.2.0.9"} }, "warn ports [kvm-02] 10.2.0.9"},
		{"lost path", func(s *Collected) { one(s).Reach[0].LostAddresses = []string{"10.2.0.9"} }, "warn ports [kvm-02] 10.2.0.9"},
		{"wrong address", func(s *Collected) { one(s).Config.MissingAddress = "10.0.0.9" }, "fail config [kvm-02] 10.0.0.9"},
		{"file changed", func(s *Collected) { one(s).Config.KeysAwaitingRestart = []string{"raft.x"} }, "warn config [kvm-02] raft.x"},
		{"other configuration", func(s *Collected) {
			one(s).Config.SectionFingerprints = map[string]string{"detection": "9", "hosts": "2"}
		}, "fail agreement [kvm-02] detection"},
		{"other gossip key", func(s *Collected) { one(s).GossipKey = "k2" }, "fail agreement [kvm-02] gossip key differs"},
		{"no master", func(s *Collected) { s.Cluster.Master, s.Cluster.Why = "", "sees 1 of 4" }, "fail quorum [] sees 1 of 4"},
		{"disarmed", func(s *Collected) { s.Cluster.Disarmed = "by maria" }, "warn quorum [] by maria"},
		{"two hosts", func(s *Collected) { s.Facts[0].Config.Hosts = s.Facts[0].Config.Hosts[:2] }, "warn quorum [] no witness"},
		{"voting store unchecked", func(s *Collected) { pair(s).DurableStores = nil }, "warn quorum [] can lose acknowledged writes"},
		{"voting store without barriers", func(s *Collected) {
			pair(s)
			one(s).Stores[0].Mount = &Mount{Point: "/srv", Type: "gfs2", Options: []string{"nobarrier"}}
		}, "warn quorum [kvm-02] mounted nobarrier"},
		{"voting store beside an unstarted host", func(s *Collected) { s.Cluster.StoreVote.Store = "nfs1" }, "warn quorum [] can lose acknowledged writes"},
		{"voting store unusable", func(s *Collected) { pair(s).StoreVote.Error = "no answer" }, "fail quorum [kvm-01] no answer"},
		{"one hypervisor", func(s *Collected) {
			s.Facts[0].Config.Hosts = []Member{{Host: "kvm-01"}, {Host: "wit", Role: haven.RoleWitness}}
		}, "warn quorum [] one hypervisor"},
		{"even number", func(s *Collected) { s.Cluster.Voters = []haven.HostID{"kvm-01", "kvm-02", "kvm-03", "wit"} }, "warn quorum [] 4 hosts vote"},
		{"voters in one zone", func(s *Collected) { s.Cluster.Voters = []haven.HostID{"kvm-02", "kvm-03", "wit"} }, "warn quorum [] 2 of 3 voters are in zone b"},
		{"UDP blocked", func(s *Collected) { one(s).Reach[0].GossipUDP = AnswerSilent }, "fail ports [kvm-02] kvm-01: its gossip by UDP"},
		{"API blocked", func(s *Collected) { one(s).Reach[0].API = AnswerSilent }, "fail ports [kvm-02] kvm-01: its API"},
		{"no helper", func(s *Collected) { one(s).Reach[0].Helper, one(s).Reach[0].HelperWhy = AnswerSilent, "refused" }, "warn ports [kvm-02] cannot reach the helper of kvm-01: refused"},
		{"another one answers", func(s *Collected) { one(s).Reach[0].API, one(s).Reach[0].Why = AnswerWrong, "it is kvm-09" }, "fail ports [kvm-02] it is kvm-09"},
		{"clock adrift", func(s *Collected) { one(s).Clock.Synchronised = haven.No }, "warn clock [kvm-02] not synchronised"},
		{"clock ahead", func(s *Collected) { s.Clocks[0].Ahead = 3 * time.Second }, "warn clock [kvm-02] 3s ahead of"},
		{"clock far behind", func(s *Collected) { s.Clocks[0].Ahead = -time.Hour }, "fail clock [kvm-02] 1h0m0s behind"},
		{"certificate ended", func(s *Collected) { one(s).Certificates[0].ExpiresAt = now.Add(-time.Hour) }, "fail certificates [kvm-02] expired on"},
		{"certificate ends at once", func(s *Collected) { one(s).Certificates[0].ExpiresAt = now.Add(49 * time.Hour) }, "fail certificates [kvm-02] 2 days"},
		{"certificate ends soon", func(s *Collected) { one(s).Certificates[0].ExpiresAt = now.Add(20 * 24 * time.Hour) }, "warn certificates [kvm-02] 20 days"},
		{"certificate unreadable", func(s *Collected) { one(s).Certificates[0].Error = "no PEM" }, "fail certificates [kvm-02] no PEM"},
		{"store missing", func(s *Collected) { one(s).Stores[0].Error = "no identity" }, "fail stores [kvm-02] no identity"},
		{"store hangs", func(s *Collected) { one(s).Stores[0].HungFor = 5000 }, "fail stores [kvm-02] not answered for 5 s"},
		{"store slow", func(s *Collected) { one(s).Stores[0].Write = 1100 }, "warn stores [kvm-02] 1.1s"},
		{"store not shared", func(s *Collected) { one(s).Stores[0].Mount = &Mount{Point: "/", Type: "ext4"} }, "warn stores [kvm-02] ext4"},
		{"soft mount", disk("soft"), "warn disks [kvm-02] mounted soft"},
		{"no locks on the mount", disk("nolock"), "warn disks [kvm-02] mounted nolock"},
		{"locks that stay", locks("vers=3"), "fail locks [kvm-02] until it boots again"},
		{"locks with a lease", locks("vers=4.2"), "warn locks [kvm-02] up to 90 s"},
		{"lock ignored", tested(LockIgnored), "warn locks [kvm-02] kvm-01 holds on /srv has no effect"},
		{"lock hidden from QEMU", tested(LockHidden), "warn locks [kvm-02] F_OFD_GETLK"},
		{"locking fails", tested(LockBroken), "fail locks [kvm-02] cannot be locked: the cause"},
		{"other storage", tested(LockNotShared), "fail locks [kvm-02] is not there"},
		{"locks not tested", tested(LockUntested), "warn locks [kvm-02] not tested: the cause"},
		{"own locks on the mount", disk("local_lock=all"), "warn disks [kvm-02] local_lock=all"},
		{"sync mount", disk("sync"), "warn disks [kvm-02] mounted sync"},
		{"libvirt away", func(s *Collected) { one(s).VMs.Error = "refused" }, "fail libvirt [kvm-02] refused"},
		{"libvirt slow", func(s *Collected) { one(s).VMs.Took = 1500 }, "warn libvirt [kvm-02] 1.5s"},
		{"autostart", func(s *Collected) { one(s).VMs.Autostart = []string{"web"} }, "fail libvirt [kvm-02] by itself: web"},
		{"disks without locks", func(s *Collected) { one(s).VMs.BlockDeviceVMs = []string{"db"} }, "warn libvirt [kvm-02] block devices: db"},
		{"a disabled agent", func(s *Collected) { one(s).Boot.DisabledUnits = []string{"havend.service"} }, "warn boot [kvm-02] does not start havend.service"},
		{"a transient network", func(s *Collected) { one(s).Boot.TransientNetworks = []string{"lan"} }, "warn boot [kvm-02] lan is not persistent"},
		{"no gate", func(s *Collected) { one(s).Boot.GateEnabled = haven.No }, "fail boot [kvm-02] not enabled"},
		{"gate elsewhere", func(s *Collected) { one(s).Boot.UnguardedDataDir = "/srv/haven" }, "fail boot [kvm-02] /srv/haven"},
		{"QEMU's user owns the store", func(s *Collected) { one(s).Stores[0].OwnedByQEMU = true }, "warn stores [kvm-02] belongs to QEMU's user"},
		{"nothing stops the guests", func(s *Collected) { one(s).Boot.LibvirtGuestsEnabled, one(s).Boot.AutoShutdown = haven.No, haven.No }, "warn boot [kvm-02] libvirt-guests is not enabled"},
		{"guests are suspended", func(s *Collected) { one(s).Boot.OnShutdown = "suspend" }, "warn boot [kvm-02] suspends"},
		{"device fails", device(func(d *client.DeviceStatus) { d.Failed, d.Detail = "auth", "refused" }), "fail fencing [kvm-02] (auth): refused"},
		{"device not tested", device(func(d *client.DeviceStatus) { d.Tested = time.Time{} }), "warn fencing [kvm-02] not tested"},
		{"device not trusted", device(func(d *client.DeviceStatus) { d.Trusted, d.Why = false, "it lied" }), "warn fencing [kvm-02] it lied"},
		{"stays off after a shutdown", device(func(d *client.DeviceStatus) { d.Restore = "previous" }), "warn fencing [kvm-02] only if it was on before"},
		{"stays off", device(func(d *client.DeviceStatus) { d.Restore = "stay-off" }), "warn fencing [kvm-02] set to stay off"},
		{"watchdog in trouble", func(s *Collected) { one(s).Watchdog.View = &client.WatchdogView{State: "off", Why: "no way out"} }, "fail watchdog [kvm-02] no way out"},
		{"watchdog not armed", func(s *Collected) { one(s).Watchdog.View = &client.WatchdogView{State: "off"} }, "warn watchdog [kvm-02] is off"},
		{"watchdog in use", func(s *Collected) { one(s).Watchdog.Users = []string{"sbd (process 7)"} }, "fail watchdog [kvm-02] sbd"},
		{"watchdog missing", func(s *Collected) { one(s).Watchdog.Present = nil }, "fail watchdog [kvm-02] no watchdog /dev/watchdog"},
		{"no room for VMs", func(s *Collected) {
			s.Cluster.Capacity.Survives, s.Cluster.Capacity.Sentence = haven.No, "4 VMs would find no host"
		}, "warn capacity [] 4 VMs"},
		{"VM cannot fail over", failover(client.FailoverProblem{Stuck: true}), "fail failover [kvm-02] web cannot fail over: no bridge br7"},
		{"VM cannot start on one host", failover(client.FailoverProblem{}), "warn failover [kvm-02] web cannot start there: no bridge br7"},
		{"VM starts without something", failover(client.FailoverProblem{Optional: true}), "warn failover [kvm-02] something missing"},
		{"VMs not checked", func(s *Collected) { s.Cluster.Capacity.Unchecked = 2 }, "warn failover [] 2 VMs"},
		{"old version", func(s *Collected) { one(s).Version = "v0" }, "warn versions [] v0 on kvm-02"},
		{"old QEMU", func(s *Collected) { one(s).VMs.QEMU = "6.2.0" }, "warn versions [] QEMU: 6.2 on kvm-02; 7.2 on kvm-01"},
		{"old libvirt", func(s *Collected) { one(s).VMs.Libvirt = "8.10.0" }, "warn versions [] libvirt: 8.10 on kvm-02"},
		{"a fenced host stays off", func(s *Collected) { one(s).Config.FenceAction.Off = true }, "warn fencing [kvm-02] fencing.action is off"},
		{"nobody is notified", func(s *Collected) { one(s).Config.Notifies = haven.No }, "warn notify [kvm-02] no notification target"},
		{"disk nearly full", func(s *Collected) { one(s).Data.FreeMiB = 900 }, "warn space [kvm-02] 900 MiB"},
		{"disk full", func(s *Collected) { one(s).Data.FreeMiB = 20 }, "fail space [kvm-02] 20 MiB"},
		{"disk hangs", func(s *Collected) { one(s).Data.Error = "a disk hangs" }, "fail space [kvm-02] a disk hangs"},
	}
	seen := map[string]bool{}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			s := healthy()
			tt.change(s)
			var bad []string
			for _, f := range Examine(*s).Findings {
				if f.Weight == OK {
					continue
				}
				bad = append(bad, fmt.Sprintf("%s %s %v %s", f.Weight, f.Check, f.Hosts, f.Found))
				seen[f.Check] = true
				if term := wording.Private(f.Why + " " + f.Advice); term != "" {
					t.Errorf("%q is not plain: %s %s", term, f.Why, f.Advice)
				}
				if f.Why == "" || f.Advice == "" && !strings.HasPrefix(tt.name, "bad") && !strings.HasPrefix(tt.name, "doubtful") {
					t.Errorf("%q says not why it matters, or not what to do", f.Found)
				}
			}
			head, part, _ := strings.Cut(tt.want, "] ")
			if len(bad) != 1 || !strings.HasPrefix(bad[0], head+"]") || !strings.Contains(bad[0], part) {
				t.Errorf("got  %q\nwant %q alone", bad, tt.want)
			}
		})
	}
	for _, c := range Checks() {
		if !seen[c] {
			t.Errorf("no fact here fails check %s", c)
		}
	}
}

func TestLibvirtGuestsIsNotMissedIfLibvirtMayStopTheGuests(t *testing.T) {
	for _, auto := range []haven.Tri{haven.Yes, haven.Unknown} {
		s := healthy()
		s.Facts[0].Boot.LibvirtGuestsEnabled, s.Facts[0].Boot.AutoShutdown = haven.No, auto
		for _, f := range Examine(*s).Findings {
			if f.Weight != OK {
				t.Errorf("auto_shutdown is %v: %s", auto, f.Found)
			}
		}
	}
}

// TestAlone: without an agent and a cluster one host is looked at, and what only a
// cluster can tell is not held against it.
func TestAlone(t *testing.T) {
	s := healthy()
	s.LocalOnly, s.Cluster, s.Clocks, s.Facts = true, Cluster{}, nil, s.Facts[:1]
	s.Facts[0].Agent, s.Facts[0].NoAgent = false, "it does not run"
	for i := range s.Facts[0].Reach {
		s.Facts[0].Reach[i] = Reach{To: s.Facts[0].Reach[i].To, API: AnswerRefused, GossipTCP: AnswerRefused}
	}
	for i := range s.Devices {
		s.Devices[i].Devices[0].Trusted = false
	}
	s.Facts[0].Watchdog.View = nil
	var bad []string
	for _, f := range Examine(*s).Findings {
		if f.Weight != OK {
			bad = append(bad, string(f.Weight)+" "+f.Check)
		}
	}
	if want := []string{"fail agent", "warn ports", "warn power-loss"}; !slices.Equal(bad, want) {
		t.Errorf("got %q, want %q", bad, want)
	}
}

// TestMerge: what is so on many hosts is said once, and a filter keeps what is about
// the cluster.
func TestMerge(t *testing.T) {
	s := healthy()
	s.Cluster.Disarmed = "by maria"
	for i := range s.Facts {
		s.Facts[i].Clock.Synchronised = haven.No
	}
	r := Examine(*s)
	var hosts []haven.HostID
	for _, f := range r.Findings {
		if f.Weight == Warn && f.Check == "clock" {
			hosts = append(hosts, f.Hosts...)
		}
	}
	if want := []haven.HostID{"kvm-01", "kvm-02", "kvm-03", "wit"}; !slices.Equal(hosts, want) {
		t.Errorf("hosts %v, want %v in one finding", hosts, want)
	}
	var warned []string
	for _, f := range r.ForHosts([]haven.HostID{"kvm-03"}).Findings {
		if f.Weight == Warn {
			warned = append(warned, f.Check)
		}
		if len(f.Hosts) > 0 && !slices.Contains(f.Hosts, "kvm-03") {
			t.Errorf("%+v is not about kvm-03", f)
		}
	}
	if want := []string{"quorum", "clock"}; !slices.Equal(warned, want) {
		t.Errorf("of kvm-03: %q, want %q", warned, want)
	}
}

func TestMountOf(t *testing.T) {
	const info = `22 1 8:1 / / rw,relatime - ext4 /dev/sda1 rw
30 22 0:40 / /srv rw,relatime shared:3 - nfs4 filer:/vms rw,vers=4.2,hard,local_lock=none
31 30 0:41 / /srv/with\040space rw - nfs filer:/x rw,soft,nolock
32 22 0:42 / /srv rw - nfs4 filer:/over rw,soft
broken line
`
	tests := []struct{ path, point, kind, option string }{
		{"/srv/disks/web.qcow2", "/srv", "nfs4", "soft"}, // the later of two
		{"/srv/with space/a", "/srv/with space", "nfs", "nolock"},
		{"/srvx/a", "/", "ext4", "relatime"},
		{"/srv", "/srv", "nfs4", "rw"},
	}
	for _, tt := range tests {
		m, ok := MountOf(info, tt.path)
		if !ok || m.Point != tt.point || m.Type != tt.kind || !slices.Contains(m.Options, tt.option) {
			t.Errorf("%s is on %+v, %v; want %s, %s with %s", tt.path, m, ok, tt.point, tt.kind, tt.option)
		}
	}
	if m, ok := MountOf("", "/srv"); ok {
		t.Errorf("without a table: %+v", m)
	}
}

// pair makes the cluster two hosts, whose store votes and is declared durable.
func pair(s *Collected) *Cluster {
	s.Facts[0].Config.Hosts = s.Facts[0].Config.Hosts[:2]
	name := s.Facts[0].Stores[0].Name
	s.Cluster.StoreVote.Store, s.Cluster.DurableStores = name, []string{name}
	return &s.Cluster
}
