package doctor

import (
	"slices"
	"strings"
	"testing"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/client"
)

// leaseSite is a healthy cluster on NFS 4.2 whose hosts have this setting and a watchdog.
func leaseSite(setting LeaseSetting) *Collected {
	s := healthy()
	for i := range s.Facts[:3] {
		s.Facts[i].Config.Lease, s.Facts[i].VMs.Writes[0].Sessions = setting, true
	}
	return s
}

// powerLossWarnings returns the text of the warnings about a power loss, and the hosts that they name.
func powerLossWarnings(s *Collected) (text string, hosts []haven.HostID) {
	for _, f := range Examine(*s).Findings {
		if f.Check == "power-loss" && f.Weight != OK {
			text, hosts = text+f.Found+" "+f.Advice+"\n", append(hosts, f.Hosts...)
		}
	}
	slices.Sort(hosts)
	return text, hosts
}

func TestLeaseIsAdvisedOnlyWhereItCouldHelp(t *testing.T) {
	for name, tt := range map[string]struct {
		change func(*Collected, *Facts)
		hosts  int
	}{
		"only a watchdog":   {func(*Collected, *Facts) {}, 3},
		"two voters":        {func(s *Collected, _ *Facts) { s.Cluster.Voters = s.Cluster.Voters[:2] }, 0},
		"declined or older": {func(_ *Collected, f *Facts) { f.Config.Lease.Undecided = false }, 2},
		"a virtual host":    {func(_ *Collected, f *Facts) { f.Watchdog.Virtual = true }, 2},
		"also Ceph":         {func(_ *Collected, f *Facts) { f.VMs.Writes = append(f.VMs.Writes, WritePlace{Kind: StorageRBD}) }, 2},
		"an unsafe server":  {func(_ *Collected, f *Facts) { f.Locks[0].BuiltIn.UnsafeServer = true }, 2},
		"storage fencing":   {func(_ *Collected, f *Facts) { f.VMs.Writes[0].Covered = true }, 2},
		"a switched outlet": {func(_ *Collected, f *Facts) { f.Watchdog = Watchdog{} }, 2},
	} {
		s := leaseSite(LeaseSetting{Undecided: true})
		tt.change(s, &s.Facts[0])
		if text, hosts := powerLossWarnings(s); len(hosts) != tt.hosts || strings.Contains(text, "lease: true") != (tt.hosts > 0) {
			t.Errorf("%s: %v: %s", name, hosts, text)
		}
	}
}

func TestLeaseIsAdvisedInPlaceOfTheWatchdog(t *testing.T) {
	s := leaseSite(LeaseSetting{Undecided: true})
	for i := range s.Facts[:3] {
		s.Facts[i].Watchdog = Watchdog{Present: []string{"/dev/watchdog"}, SeparateLinks: true}
		s.Cluster.Readiness.Hosts[i].PowerLoss = client.FailureOutcome{Recovers: haven.No, Causes: []client.Cause{client.CausePowerLoss}}
	}
	text, hosts := powerLossWarnings(s)
	if len(hosts) != 3 || !strings.Contains(text, "VMs on /srv would wait") || !strings.Contains(text, "lease: true") || strings.Contains(text, "watchdog") {
		t.Errorf("%v: %s", hosts, text)
	}
}

func TestNewClusterIsAdvisedTheLease(t *testing.T) {
	on, undecided := LeaseSetting{On: true}, LeaseSetting{Undecided: true}
	for _, tt := range []struct {
		setting LeaseSetting
		options string
		want    string
	}{
		{undecided, "vers=4.2,proto=tcp", "haven config set 'fencing={lease: true}'"},
		{on, "vers=4.1,proto=tcp6", ""},
		{on, "vers=4.0,proto=tcp", "haven nfs setup"},
		{undecided, "vers=4.2,proto=rdma", "haven nfs setup"},
	} {
		mount := &Mount{Point: "/mnt/nfs1", Type: "nfs4", Options: strings.Split(tt.options, ",")}
		got := ProposePowerLossProof(Facts{Host: "h1", Config: Config{SettingsInLedger: true, Lease: tt.setting}, Stores: []Store{{Mount: mount}}})
		if !strings.Contains(got, tt.want) || (got == "") != (tt.want == "") {
			t.Errorf("%+v: %s", tt, got)
		}
	}
}

func TestLeaseOfEachHostIsShown(t *testing.T) {
	type view = client.LeaseView
	const macvtap = "it has a macvtap interface"
	for _, tt := range []struct {
		view   view
		change func(*Facts)
		weight Weight
		want   string
	}{
		{view{InForce: true}, nil, OK, "it holds a storage lease"},
		{view{InForce: true, ClosedFor: 1}, nil, Fail, "has expired"},
		{view{InForce: true, ClosedFor: 1, Revoked: true}, nil, Fail, "is revoked"},
		{view{}, nil, Warn, "no master has allowed one yet"},
		{view{InForce: true, WhyNot: macvtap}, nil, Warn, "no storage lease, because " + macvtap},
		{view{WhyNot: "it writes to Ceph"}, func(f *Facts) { f.VMs.Writes[0].Sessions = false }, OK, "because it writes to Ceph"},
		{view{InForce: true}, func(f *Facts) { f.Config.FenceAction = FenceAction{ReportOnly: true, HostOverride: true} }, Warn, "never be revoked"},
	} {
		s := leaseSite(LeaseSetting{On: true})
		if s.Facts[0].Lease = &tt.view; tt.change != nil {
			tt.change(&s.Facts[0])
		}
		found := slices.DeleteFunc(Examine(*s).Findings, func(f Finding) bool { return !strings.Contains(f.Found, "storage lease") })
		if len(found) != 1 || found[0].Weight != tt.weight || !strings.Contains(found[0].Found, tt.want) {
			t.Errorf("want %s %q, got %+v", tt.weight, tt.want, found)
		}
	}
}

func TestHostsWithALeaseNeedNoFenceDevice(t *testing.T) {
	s := leaseSite(LeaseSetting{On: true})
	s.Devices = nil
	for i := range s.Facts[:3] {
		s.Facts[i].Watchdog, s.Facts[i].Lease = Watchdog{}, &client.LeaseView{InForce: true}
	}
	if r := Examine(*s); r.Worst() != OK {
		t.Errorf("%+v", r.Findings)
	}
}
