//go:build lab

package packages

import (
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/testkit/must"
	"github.com/haven-ha/haven/test/lab/guestos"
)

var events = flag.String("events", "", "`regexp` that selects the events of TestConverged")

// TestConverged plays one event after the other on three hosts that also run Ceph. After each,
// Haven and Ceph must become healthy by themselves, no host may be called unstable, and no VM may
// have run twice or lost a write.
func TestConverged(t *testing.T) {
	selected := must.Value(regexp.Compile(*events))(t)
	s := newConvergedSite(t)
	defer s.showLogs() // A cleanup would run after those of the hosts' later boots.
	played := 0
	play := func(name string, event func()) {
		if !selected.MatchString(name) || t.Failed() {
			return
		}
		played++
		t.Logf("=== %s", name)
		s.returnVMs()
		s.awaitHealthy()
		begun, before := time.Now(), s.journals()
		s.log = nil
		event()
		s.awaitHealthy()
		s.hosts["kvm-01"].run("haven status >/tmp/status; ! grep -i unstable /tmp/status")
		s.checkJournals(before)
		t.Logf("%s took %s", name, time.Since(begun).Round(time.Second))
	}
	failEach := func(fault string) {
		for _, role := range []string{"follower", "master", "leading monitor"} {
			play(fault+" "+role, func() { s.failHost(fault, s.hostWithRole(role)) })
		}
	}
	// A host that drops out three times in ten minutes is rightly called unstable. The events
	// between the failures restart every agent, which begins that count again.
	failEach("off")
	switchedOff := played
	play("roll", s.rollWithSlowRecovery)
	failEach("unplug")
	play("shutdown", s.shutDown)
	failEach("hang")
	play("blackout", s.blackout)
	play("lost storage network", s.loseStorageNetwork)
	play("lost management network", s.loseManagementNetwork)
	if switchedOff == 3 && s.removedLocks == 0 {
		t.Error("Haven has removed no RBD lock of a host that was switched off")
	}
	if played == 0 && !t.Failed() {
		t.Errorf("no event matches %q", *events)
	}
}

func (s *convergedSite) hostWithRole(role string) string {
	s.t.Helper()
	master := string(s.status().Master)
	monitor := s.hosts["kvm-01"].run(`ceph mon stat | sed -E 's/.*leader [0-9] ([^,]*),.*/\1/'`)
	follower := s.names()[slices.IndexFunc(s.names(), func(name string) bool { return name != master && name != monitor })]
	s.t.Logf("the master is %s, and the leading monitor %s", master, monitor)
	return map[string]string{"master": master, "leading monitor": monitor, "follower": follower}[role]
}

func (s *convergedSite) others(host string) []string {
	return slices.DeleteFunc(s.names(), func(name string) bool { return name == host })
}

// do runs a command of "make hosts".
func (s *convergedSite) do(verb string, hosts ...string) {
	s.t.Helper()
	for _, name := range hosts {
		must.Value(s.control(verb, name, ""))(s.t)
	}
}

// holdInPOST keeps a host from booting, whoever powers it on, until the returned function is called.
func (s *convergedSite) holdInPOST(host string) (release func()) {
	must.Value(s.control("post", host, "1h"))(s.t)
	return func() {
		s.power.Lock()
		defer s.power.Unlock()
		c := &s.hosts[host].chassis
		if c.POST = 0; !c.postEnds.IsZero() {
			c.postEnds = time.Now()
		}
	}
}

// failHost fails a host with its monitor and OSD, waits for the restart of its VM, and brings it back.
func (s *convergedSite) failHost(fault, victim string) {
	t, others := s.t, s.others(victim)
	// Haven powers off only three hosts an hour.
	s.hosts[victim].run("haven fence cap reset")
	untouched, boot := s.bootsAndPowerCommands(others...), s.journal(victim).Nonce
	locker := s.lockerOf(victim)
	release := s.holdInPOST(victim)
	struck := time.Now()
	s.do(fault, victim)

	ctx, cancel := context.WithTimeout(t.Context(), 3*limit)
	defer cancel()
	var cephWrote, guestWrote time.Time
	measured := make(chan error, 1)
	go func() {
		var err error
		if cephWrote, err = s.awaitCephWrite(ctx); err == nil {
			guestWrote, err = s.awaitNewBoot(ctx, vmOf(victim), boot)
		}
		measured <- err
	}()
	s.await("the restart of "+vmOf(victim), func() bool { return len(measured) > 0 })
	must.NoError(t, <-measured)
	s.boots[victim]++
	t.Logf("TIMES %s %s: Ceph accepted a write after %.1f s, and the guest wrote %.1f s later",
		fault, victim, cephWrote.Sub(struck).Seconds(), guestWrote.Sub(cephWrote).Seconds())
	t.Log(s.hosts[others[0]].run("haven explain " + victim))
	if fault == "unplug" {
		s.hosts[others[0]].run("ceph osd blocklist ls | grep '^" + storageAddress(victim) + ":0/0 '")
	}
	if fault == "off" {
		s.checkLockRemoval(victim, locker)
	}

	release()
	s.do("on", victim)
	s.awaitHealthy()
	if now := s.bootsAndPowerCommands(others...); now != untouched {
		t.Errorf("another host was fenced or reset:\n%sbefore:\n%s", now, untouched)
	}
	s.neverSaid("(" + strings.Join(others, "|") + ") has failed")
}

// lockerOf returns the Ceph client that has locked the image of a host's VM.
func (s *convergedSite) lockerOf(host string) string {
	s.t.Helper()
	// After a migration, the guest takes the lock with its next write.
	line := s.hosts[host].comes(fmt.Sprintf("rbd --id haven-store lock ls vms/%s 2>/dev/null | grep -F ' %s:0/'", vmOf(host), storageAddress(host)))
	return strings.Fields(line)[0]
}

// checkLockRemoval reads in a host's latest incident what Haven did about a locker. If that client's watch ran out
// while Ceph stalled, the new QEMU can break the lock before Haven does.
func (s *convergedSite) checkLockRemoval(host, locker string) {
	s.t.Helper()
	survivor := s.hosts[s.others(host)[0]]
	read := func(command string, into any) error {
		out, err := survivor.try("haven " + command + " -o json 2>/dev/null")
		return errors.Join(err, json.Unmarshal([]byte(out), into))
	}
	var outcome string
	must.Retry(s.t, limit, time.Second, "the removal of the lock in the time line", func() error {
		var all []client.Incident
		err := read("incidents", &all)
		i := slices.IndexFunc(all, func(in client.Incident) bool { return string(in.Host) == host })
		if i < 0 {
			return errors.Join(err, fmt.Errorf("%s has no incident", host))
		}
		var latest client.Incident
		err = read("explain "+string(all[i].ID), &latest)
		var lines []string
		for _, e := range latest.Timeline {
			lines = append(lines, e.At.Format("15:04:05.0 ")+e.What)
			if text, ok := strings.CutPrefix(e.What, "lock release rbd:vms succeeded: "); ok {
				outcome = text
				s.t.Logf("the time line of %s:\n%s", latest.ID, strings.Join(lines, "\n"))
				return nil
			}
		}
		return errors.Join(err, fmt.Errorf("it has:\n%s", strings.Join(lines, "\n")))
	})
	named := strings.Contains(outcome, "("+locker+" at "+storageAddress(host)+":")
	switch {
	case named && strings.HasPrefix(outcome, "removed 1 lock"):
		s.removedLocks++
	case named && strings.HasPrefix(outcome, "left"):
		s.t.Errorf("Haven did not remove the lock of %s: %s", host, outcome)
	}
}

// awaitCephWrite returns the time at which Ceph has accepted the write of a new client.
func (s *convergedSite) awaitCephWrite(ctx context.Context) (time.Time, error) {
	if out, err := exec.CommandContext(ctx, "rados", "-c", s.ceph.Conf(), "-p", "vms", "put", "probe", s.ceph.Conf()).CombinedOutput(); err != nil {
		return time.Time{}, fmt.Errorf("rados put: %w: %s", err, out)
	}
	return time.Now(), nil
}

// awaitNewBoot returns the time at which another boot of a VM than the given one was first seen writing.
func (s *convergedSite) awaitNewBoot(ctx context.Context, vm string, old uint32) (time.Time, error) {
	disk, err := s.ceph.OpenImage(ctx, "vms/"+vm)
	if err != nil {
		return time.Time{}, err
	}
	defer disk.Close()
	for tick := time.Tick(100 * time.Millisecond); ; <-tick {
		if h, err := guestos.ReadHeader(disk); err != nil || h.Nonce != old {
			return time.Now(), err
		}
	}
}

// neverSaid checks every status since the event began.
func (s *convergedSite) neverSaid(pattern string) {
	s.t.Helper()
	if i := slices.IndexFunc(s.log, regexp.MustCompile(pattern).MatchString); i >= 0 {
		s.t.Errorf("the status said: %s", s.log[i])
	}
}

// loseLink takes one link of the master down. The status must name that network, and nothing may be powered off.
func (s *convergedSite) loseLink(port func(*machine) string, network string) {
	victim := s.hostWithRole("master")
	m, untouched := s.hosts[victim], s.bootsAndPowerCommands(s.names()...)
	// Ceph marks the OSD down within half a minute. Haven would act soon after that.
	end := time.Now().Add(75 * time.Second)
	mustRun(s.t, "ip", "link", "set", port(m), "down")
	s.await("the status to name the network", func() bool {
		return time.Now().After(end) && regexp.MustCompile(victim+".*"+network).MatchString(s.said)
	})
	s.t.Log(s.hosts[s.others(victim)[0]].try("haven status --check"))
	mustRun(s.t, "ip", "link", "set", port(m), "up")
	s.awaitHealthy()
	if now := s.bootsAndPowerCommands(s.names()...); now != untouched {
		s.t.Errorf("a host was fenced or reset:\n%sbefore:\n%s", now, untouched)
	}
	s.neverSaid("(" + strings.Join(s.others(victim), "|") + ") has failed")
}

func (s *convergedSite) loseStorageNetwork() { s.loseLink((*machine).storagePort, "storage") }

func (s *convergedSite) loseManagementNetwork() { s.loseLink((*machine).port, "network") }

// holdCeph keeps Ceph's monitors from starting at the next boot, until releaseCeph.
const (
	holdCeph = `mkdir -p /etc/systemd/system/ceph-mon@.service.d; touch /root/hold-ceph
printf '[Unit]\nConditionPathExists=!/root/hold-ceph\n' >/etc/systemd/system/ceph-mon@.service.d/hold.conf`
	releaseCeph = "rm /root/hold-ceph; systemctl start ceph-mon@$(hostname)"
)

// powerOnWithLateCeph boots all hosts, and lets Ceph start a minute after Haven has a master.
func (s *convergedSite) powerOnWithLateCeph() {
	s.do("on", s.names()...)
	s.await("a master", func() bool { return s.status().Master != "" })
	end := time.Now().Add(time.Minute)
	s.await("Ceph's start", func() bool { return time.Now().After(end) })
	s.onEach(releaseCeph)
	for name := range s.boots {
		s.boots[name]++
	}
}

func (s *convergedSite) blackout() {
	s.onEach(holdCeph)
	s.withoutPowerCommands(func() {
		s.do("unplug", s.names()...)
		s.runFirmware()
		s.powerOnWithLateCeph()
	})
}

func (s *convergedSite) shutDown() {
	s.onEach(holdCeph)
	s.withoutPowerCommands(func() {
		s.t.Log(s.hosts["kvm-01"].run("haven cluster shutdown --guest-timeout 3s"))
		s.await("all hosts to power off", func() bool {
			return !slices.ContainsFunc(s.names(), func(name string) bool { return s.bmcs[name].On() })
		})
		s.powerOnWithLateCeph()
	})
}

// withoutPowerCommands checks that no BMC gets a command during an event and until the site is healthy again.
func (s *convergedSite) withoutPowerCommands(event func()) {
	count := func() (n int) {
		for _, bmc := range s.bmcs {
			n += len(bmc.Commands())
		}
		return n
	}
	before := count()
	event()
	if s.awaitHealthy(); count() != before {
		s.t.Errorf("a BMC got a command:\n%s", s.bootsAndPowerCommands(s.names()...))
	}
}

// rollWithSlowRecovery reboots every host. The OSD of the first has a minute of recovery to do.
func (s *convergedSite) rollWithSlowRecovery() {
	releases := map[string]func(){}
	for name := range s.hosts {
		releases[name] = s.holdInPOST(name)
	}
	s.withoutPowerCommands(func() {
		s.hosts["kvm-01"].run("haven roll --reboot --detach")
		for i := range len(s.hosts) {
			var rebooting string
			s.await("the next reboot", func() bool {
				i := slices.IndexFunc(s.names(), func(name string) bool { return !s.hosts[name].chassis.postEnds.IsZero() })
				rebooting = s.names()[max(i, 0)]
				return i >= 0
			})
			// Ceph must serve without that host, so the OSDs of the others must have recovered.
			other := s.hosts[s.others(rebooting)[0]]
			other.comes("ceph osd stat | grep ' 2 up'")
			other.run("ceph status; ! ceph pg dump pgs_brief | grep -E 'peered|down|incomplete'")
			if i == 0 {
				other.run("ceph config set osd osd_recovery_sleep 1; rados -p vms bench 30 write -b 4096 --max-objects 50 --no-cleanup")
			}
			releases[rebooting]()
			s.awaitCommand(rebooting, "timeout 10 ceph osd stat | grep ' 3 up'")
			if i == 0 {
				s.awaitCommand(rebooting, "haven roll status | grep 'Ceph is recovering'")
				s.t.Log(other.run("haven roll status"))
			}
		}
		s.awaitCommand("kvm-01", "haven roll status | grep '3 of 3 hosts completed'")
	})
	s.hosts["kvm-01"].run("ceph config rm osd osd_recovery_sleep")
}
