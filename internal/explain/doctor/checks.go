package doctor

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/plain"
	"github.com/haven-ha/haven/internal/plain/holds"
)

// check is a named function that derives findings from the facts.
type check struct {
	name string
	run  func(b *reportBuilder, s *Collected)
}

// checks returns all checks, in the order in which findings of equal weight are reported.
func checks() []check {
	return []check{
		{"agent", checkAgents},
		{"config", forEachHost(checkConfig)},
		{"agreement", checkAgreement},
		{"quorum", checkQuorum},
		{"ports", combine(checkPorts, forEachHost(checkPaths))},
		{"clock", checkClocks},
		{"certificates", checkCertificates},
		{"stores", forEachHost(checkStores)},
		{"disks", combine(forEachHost(checkDisks), checkSELinux, checkFragileMounts)},
		{"locks", checkLocks},
		{"libvirt", combine(forEachHost(checkVMManager), checkGuards, forEachHost(checkTunnel))},
		{"boot", forEachHost(checkBoot)},
		{"fencing", combine(checkFencing, forEachHost(checkFenceAction), forEachHost(checkKdump), forEachHost(checkCephConf))},
		{"watchdog", forEachHost(checkWatchdog)},
		{"power-loss", combine(checkPowerLoss, checkLeases)},
		{"capacity", checkCapacity},
		{"networks", checkNetworks},
		{"failover", combine(checkFailover, checkInherited)},
		{"notify", forEachHost(checkNotifications)},
		{"versions", checkVersions},
		{"space", forEachHost(checkSpace)},
	}
}

// Checks returns the names of all checks.
func Checks() []string {
	var names []string
	for _, c := range checks() {
		names = append(names, c.name)
	}
	return names
}

// Examine runs all checks and returns their merged, sorted findings.
func Examine(s Collected) Report {
	r := Report{By: s.By, LocalOnly: s.LocalOnly, Hosts: []haven.HostID{}}
	for i := range s.Facts {
		r.Hosts = append(r.Hosts, s.Facts[i].Host)
	}
	slices.Sort(r.Hosts)
	var all []Finding
	for _, c := range checks() {
		b := reportBuilder{check: c.name}
		c.run(&b, &s)
		all = append(all, b.all...)
	}
	r.Findings = merge(all)
	return r
}

// forEachHost returns a check that runs the given function for every host.
func forEachHost(run func(*reportBuilder, *Facts)) func(*reportBuilder, *Collected) {
	return func(b *reportBuilder, s *Collected) {
		for i := range s.Facts {
			run(b, &s.Facts[i])
		}
	}
}

// combine returns a check that runs several checks in order.
func combine(runs ...func(*reportBuilder, *Collected)) func(*reportBuilder, *Collected) {
	return func(b *reportBuilder, s *Collected) {
		for _, run := range runs {
			run(b, s)
		}
	}
}

// localFacts returns the facts of the host that runs the examination, or nil if they are missing.
func (s *Collected) localFacts() *Facts {
	for i := range s.Facts {
		if s.Facts[i].Host == s.By {
			return &s.Facts[i]
		}
	}
	return nil
}

func checkAgents(b *reportBuilder, s *Collected) {
	for _, h := range s.SilentHosts {
		b.fail(h.Host, "its agent did not respond: "+h.Why,
			"The host could not be checked, and its VMs are not monitored while its agent is down.",
			"On that host, run 'systemctl status havend', then 'haven doctor', which also works without an agent.")
	}
	for i := range s.Facts {
		f := &s.Facts[i]
		if f.Agent {
			b.ok(f.Host, "agent is running")
			continue
		}
		b.fail(f.Host, "no agent answers: "+f.NoAgent,
			"Without an agent, the host's VMs are not monitored, and it cannot take over VMs from other hosts.",
			"Fix the other findings, then run 'systemctl enable --now havend haven-helper'. For its log, run 'journalctl -u havend'.")
	}
}

func checkConfig(b *reportBuilder, f *Facts) {
	for _, p := range f.Config.Problems {
		b.fail(f.Host, strings.TrimPrefix(p.At+": "+p.What, ": "), "The agent cannot start with this configuration.", p.Advice)
	}
	for _, p := range f.Config.Warnings {
		b.warn(f.Host, strings.TrimPrefix(p.At+": "+p.What, ": "), "This is valid, but probably not what you want.", p.Advice)
	}
	if f.Config.MissingAddress != "" {
		do := "Correct hosts." + string(f.Host) + ".address in the configuration of all hosts and give it a certificate for the new one, or correct the host's network."
		if f.Config.SettingsInLedger {
			do = "Give the host that address again."
			if len(f.Config.CandidateAddresses) == 1 {
				do = "Give the host that address again, or change it. " + holds.ChangeAddress(f.Config.CandidateAddresses[0]).For(f.Host, "").String()
			} else {
				do += " If it has a new one, see 'haven host set-address --help'."
			}
		}
		b.fail(f.Host, "no interface has its configured address, "+f.Config.MissingAddress,
			"The agent cannot listen on the address that the other hosts use for it.", do)
	}
	if keys := f.Config.KeysAwaitingRestart; len(keys) > 0 {
		b.warn(f.Host, "the file was changed after the agent started: "+plain.JoinAtMost(keys, 5),
			"The agent runs with the old values.", "Restart the agents one at a time: 'systemctl restart havend'.")
	}
	if len(f.Config.Problems) == 0 && f.Config.MissingAddress == "" {
		b.ok(f.Host, "configuration is valid")
	}
}

// checkAgreement compares the settings and the gossip key, which must be the same on all hosts.
func checkAgreement(b *reportBuilder, s *Collected) {
	parts := map[string]bool{}
	for i := range s.Facts {
		for part := range s.Facts[i].Config.SectionFingerprints {
			parts[part] = true
		}
	}
	managed, differs := checkSettings(b, s)
	if managed {
		clear(parts) // The settings come from the ledger, so the files need not match.
	}
	upgrading := slices.ContainsFunc(s.Facts, func(f Facts) bool { return f.Version != s.Facts[0].Version })
	if upgrading {
		clear(parts) // Keys and defaults change between versions, so the same file can have two fingerprints.
	}
	for _, part := range slices.Sorted(maps.Keys(parts)) {
		differs = reportMismatch(b, s, func(f *Facts) string { return f.Config.SectionFingerprints[part] },
			"the section "+part+" of its configuration differs from that of the other hosts",
			"Any host may become the master, and would then use different settings.",
			"Make /etc/haven/haven.yaml the same on all hosts, then restart the agents one at a time.") || differs
	}
	differs = reportMismatch(b, s, func(f *Facts) string { return f.GossipKey }, "its gossip key differs from that of the other hosts",
		"Hosts that do not have that key cannot read its gossip.",
		"Compare 'haven keys show' on the hosts. This is expected during a key rotation.") || differs
	if !differs && !upgrading && len(s.Facts) > 1 {
		b.ok("", "the hosts' configurations agree")
	}
}

// reportMismatch adds a finding for the hosts whose value differs from the majority's. It returns
// whether any values differ.
func reportMismatch(b *reportBuilder, s *Collected, value func(*Facts) string, found, why, do string) bool {
	by := map[string][]haven.HostID{}
	for i := range s.Facts {
		if v := value(&s.Facts[i]); v != "" {
			by[v] = append(by[v], s.Facts[i].Host)
		}
	}
	if len(by) < 2 {
		return false
	}
	most := ""
	for _, v := range slices.Sorted(maps.Keys(by)) {
		if len(by[v]) > len(by[most]) {
			most = v
		}
	}
	if 2*len(by[most]) <= len(s.Facts) { // No value has a majority, so name all hosts.
		var all []haven.HostID
		for _, hosts := range by {
			all = append(all, hosts...)
		}
		slices.Sort(all)
		b.note(Fail, all, strings.Replace(found, "from that of the other hosts", "between these hosts", 1), why, do)
		return true
	}
	for _, v := range slices.Sorted(maps.Keys(by)) {
		if v != most {
			b.note(Fail, by[v], found, why, do)
		}
	}
	return true
}

// The clock offsets above which the check warns and fails.
const (
	clockWarn = 2 * time.Second
	clockFail = 5 * time.Minute // newly issued certificates would be rejected
)

func checkClocks(b *reportBuilder, s *Collected) {
	for i := range s.Facts {
		switch f := &s.Facts[i]; f.Clock.Synchronised {
		case haven.No:
			b.warn(f.Host, "its clock is not synchronised",
				"Failure detection does not depend on it, but drift makes logs hard to compare and can invalidate certificates.",
				"Set up chrony or systemd-timesyncd; 'timedatectl' shows whether it works.")
		case haven.Yes:
			b.ok(f.Host, "its clock is synchronised")
		case haven.Unknown:
		}
	}
	if len(s.Clocks) == 0 {
		return
	}
	// Compare with the median, because the local clock may be the wrong one.
	all := append(slices.Clone(s.Clocks), Offset{Host: s.By})
	slices.SortFunc(all, func(x, y Offset) int { return int(x.Ahead - y.Ahead) })
	middle := all[len(all)/2]
	for _, o := range all {
		off, margin := o.Ahead-middle.Ahead, o.Margin+middle.Margin
		least := off.Abs() - margin
		word := "ahead of"
		if off < 0 {
			word = "behind"
		}
		found := fmt.Sprintf("its clock is %s %s that of %s, give or take %s", tenths(off.Abs()), word, middle.Host, tenths(margin))
		why := "Failure detection does not depend on it, but logs and incidents are hard to compare."
		do := "Synchronise the clocks with the same servers: 'chronyc sources', 'timedatectl'."
		switch {
		case least > clockFail:
			b.fail(o.Host, found, "New certificates are rejected, and valid ones may seem expired. "+why, do)
		case least > clockWarn:
			b.warn(o.Host, found, why, do)
		case o.Host != middle.Host:
			b.ok(o.Host, found)
		}
	}
}

func tenths(d time.Duration) string {
	if d < 100*time.Millisecond {
		return d.Round(time.Millisecond).String()
	}
	return d.Round(100 * time.Millisecond).String()
}

// The remaining lifetimes of a certificate below which the check warns and fails.
const (
	certWarn = 30 * 24 * time.Hour
	certFail = 7 * 24 * time.Hour
)

func checkCertificates(b *reportBuilder, s *Collected) {
	for i := range s.Facts {
		f := &s.Facts[i]
		for _, c := range f.Certificates {
			left := c.ExpiresAt.Sub(s.Now)
			what := fmt.Sprintf("the certificate of %s in %s", c.Subject, c.File)
			until := c.ExpiresAt.UTC().Format(time.DateOnly)
			why := "A host whose certificate has expired drops out of the cluster. If the CA certificate expires, all hosts do."
			do := "Renew it with 'haven pki renew', install the new files, then run 'systemctl reload havend haven-helper'."
			switch {
			case c.Error != "":
				b.fail(f.Host, c.File+": "+c.Error, "Without it, the host cannot connect to the others.", do)
			case left <= 0:
				b.fail(f.Host, what+" expired on "+until, why, do)
			case left < certFail:
				b.fail(f.Host, fmt.Sprintf("%s expires in %s", what, plain.Count(int(left/(24*time.Hour)), "day")), why, do)
			case left < certWarn:
				b.warn(f.Host, fmt.Sprintf("%s expires in %d days", what, left/(24*time.Hour)), why, do)
			default:
				b.ok(f.Host, what+" is valid until "+until)
			}
		}
	}
}

func checkCapacity(b *reportBuilder, s *Collected) {
	c := s.Cluster.Capacity
	if c == nil || c.Failures == 0 {
		return
	}
	switch c.Survives {
	case haven.No:
		b.warn("", c.Sentence, "These VMs would stay down until there is room.",
			"Add memory or hosts, or lower the priority of VMs that can wait. 'haven capacity' lists the VMs.")
	case haven.Yes:
		b.ok("", c.Sentence)
	case haven.Unknown:
	}
}

func checkVersions(b *reportBuilder, s *Collected) {
	same, differ := versions(s, func(f *Facts) string { return f.Version })
	if same != "" {
		b.ok("", "all hosts run version "+same)
	}
	if differ != "" {
		b.warn("", "the hosts run different versions: "+differ,
			"This is supported only during an upgrade. New features start when the last host is upgraded.",
			"Finish the upgrade, one host at a time, the master last.")
	}
	for _, p := range []struct {
		name string
		of   func(*VMManager) string
		why  string
	}{
		{
			"QEMU", func(v *VMManager) string { return v.QEMU },
			"A VM cannot start on, or migrate to, a host whose QEMU lacks its machine type.",
		},
		{"libvirt", func(v *VMManager) string { return v.Libvirt }, "An older libvirt may reject a definition that a newer one wrote."},
	} {
		same, differ := versions(s, func(f *Facts) string {
			if f.VMs == nil {
				return ""
			}
			return withoutPatchNumber(p.of(f.VMs))
		})
		if same != "" {
			b.ok("", "all hosts run "+p.name+" "+same)
		}
		if differ != "" {
			b.warn("", "the hosts run different versions of "+p.name+": "+differ, p.why, "Bring the hosts to the same release, one at a time, in maintenance.")
		}
	}
}

// withoutPatchNumber drops the patch number from a version. Patch releases make no difference to VMs.
func withoutPatchNumber(version string) string {
	if i := strings.LastIndexByte(version, '.'); i > 0 {
		return version[:i]
	}
	return version
}

// versions compares the version of a program across hosts. If two or more hosts report one and all
// agree, it is returned as same. If they disagree, differ lists the hosts for each version.
func versions(s *Collected, of func(*Facts) string) (same, differ string) {
	reported := map[haven.HostID]string{}
	for i := range s.Facts {
		if v := of(&s.Facts[i]); v != "" {
			reported[s.Facts[i].Host] = v
			same = v
		}
	}
	differ = describeDifference(reported)
	if differ != "" || len(reported) < 2 {
		return "", differ
	}
	return same, ""
}

// The free space in the data directory below which the check warns and fails.
const (
	spaceWarn = 1024 // MiB
	spaceFail = 200
)

func checkSpace(b *reportBuilder, f *Facts) {
	v := f.Data
	do := "Free space there, or move data_dir. recorder.max_mib limits the size of incident recordings."
	why := "An agent exits when it cannot write its Raft log. If it is a voter, the quorum is at risk."
	switch {
	case v.Error != "":
		b.fail(f.Host, v.Path+": "+v.Error, "The agent keeps its state there, and cannot run without it.", "Check that the directory exists and that its disk responds.")
	case v.TotalMiB == 0:
	case v.FreeMiB < spaceFail:
		b.fail(f.Host, fmt.Sprintf("%s has only %d MiB left", v.Path, v.FreeMiB), why, do)
	case v.FreeMiB < spaceWarn:
		b.warn(f.Host, fmt.Sprintf("%s has only %d MiB left", v.Path, v.FreeMiB), why, do)
	default:
		b.ok(f.Host, v.Path+" has enough free space")
	}
}
