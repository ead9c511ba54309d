package doctor

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/client"
)

func checkStores(b *book, f *Facts) {
	for _, s := range f.Stores {
		name := "store " + s.Name
		slowest := max(s.Read, s.Write)
		switch {
		case s.Hung > 0:
			b.fail(f.Host, fmt.Sprintf("%s has not answered for %s", name, s.Hung.Duration().Round(time.Second)),
				"This host's beats are not written there, and it cannot judge others by it. VMs with disks there stand still.",
				"See that the storage answers: 'haven store check "+s.Name+"'.")
		case s.Error != "":
			b.fail(f.Host, name+": "+s.Error, "Without stores, a host that is cut off cannot be told from a dead one.",
				"See that "+s.Place+" is mounted or mapped here, and that 'haven store init "+s.Name+"' was run once; 'haven store check "+s.Name+"' looks again.")
		case s.Limit > 0 && 2*slowest >= s.Limit:
			b.warn(f.Host, fmt.Sprintf("%s took %s for one operation; %s are allowed", name, slowest.Duration(), s.Limit.Duration()),
				"When it takes longer, this host's beats look stale to the others.",
				"Find out what slows the storage, or choose 'detection.profile: calm'.")
		default:
			b.ok(f.Host, name+" can be read and written")
		}
		if s.Mount != nil {
			checkStoreMount(b, f, s)
		}
	}
}

// localTypes are file systems that one host alone can mount.
func localTypes() []string {
	return []string{"ext2", "ext3", "ext4", "xfs", "btrfs", "zfs", "tmpfs", "overlay", "f2fs"}
}

func checkStoreMount(b *book, f *Facts, s Store) {
	if slices.Contains(localTypes(), s.Mount.Type) {
		b.warn(f.Host, fmt.Sprintf("store %s is on %s, a file system of this host alone (%s)", s.Name, s.Mount.Type, s.Mount.Point),
			"Other hosts see nothing that is written there, unless this host exports it to them.",
			"Mount the shared storage, or correct the store's path.")
	}
}

func isNFS(m Mount) bool { return m.Type == "nfs" || m.Type == "nfs4" }

// option finds one of a mount's options, by its whole name or the name before "=".
func option(m Mount, names ...string) (string, bool) {
	for _, o := range m.Options {
		name, _, _ := strings.Cut(o, "=")
		if slices.Contains(names, o) || slices.Contains(names, name) {
			return o, true
		}
	}
	return "", false
}

// checkDisks looks at how the file systems are mounted that VMs have their disks on.
func checkDisks(b *book, f *Facts) {
	for _, d := range f.Disks {
		where := fmt.Sprintf("%s, with disks of %s,", d.Mount.Point, list(d.VMs, 3))
		good := true
		warn := func(found, why, do string) {
			good = false
			b.warn(f.Host, found, why, do)
		}
		if !isNFS(d.Mount) {
			continue
		}
		if o, is := option(d.Mount, "soft", "softerr"); is {
			warn(where+" is mounted "+o, "When the server is away for a while, guests get errors from their disks and may lose writes, where with hard they wait.",
				"Mount it hard. Haven itself can do with a mount that hangs.")
		}
		if o, is := ownLocks(d.Mount); is {
			warn(where+" is mounted "+o, "Its locks stay on this host: QEMU does not notice that a disk is in use on another host if somebody starts a VM twice by hand.",
				"Mount it with vers=4.1 or later and without that option. A lock_release step (docs/nfs.md) avoids the wait for a dead host's locks.")
		}
		if o, is := option(d.Mount, "sync"); is {
			warn(where+" is mounted "+o, "Every write waits for the server, also those for which the guest did not ask that: disks are slow, and so are starts.",
				"Mount it without that option; QEMU sees to it that what a guest flushes is written.")
		}
		if good {
			b.ok(f.Host, d.Mount.Point+" is not mounted soft, sync or with local locks")
		}
	}
}

func checkVMManager(b *book, f *Facts) {
	v := f.VMs
	if v == nil {
		return
	}
	if v.Error != "" {
		b.fail(f.Host, "libvirt does not answer as it should: "+v.Error,
			"Its VMs cannot be listed. No VM of another host is started anywhere as long as this host may have it.",
			"'systemctl status libvirtd' or 'virtqemud'; see libvirt.socket in the configuration.")
		return
	}
	if v.Took.Duration() > time.Second {
		b.warn(f.Host, fmt.Sprintf("libvirt took %s to list the VMs", v.Took.Duration()),
			"Restarts wait for such answers.", "Look for storage that hangs, and for programs that ask libvirt all the time.")
	} else {
		b.ok(f.Host, "libvirt answers")
	}
	if len(v.Autostart) > 0 {
		b.fail(f.Host, "libvirt would start protected VMs by itself: "+list(v.Autostart, 5),
			"After a boot it would do so although they may run elsewhere by then: they would run twice.",
			"The agent switches this off within seconds. When it lasts, its log says why; until then: 'virsh autostart --disable VM'.")
	}
	switch {
	case v.Locks == "" && len(v.Devices) > 0:
		b.warn(f.Host, "nothing locks the disks of VMs on block devices: "+list(v.Devices, 3),
			"QEMU's own locks reach other hosts for files only. A VM that somebody starts a second time by hand would destroy its disk.",
			"Set lock_manager in /etc/libvirt/qemu.conf (lockd or sanlock), with its leases on shared storage, on all hosts.")
	case v.Locks == "":
		b.ok(f.Host, "disks are locked by QEMU itself")
	default:
		b.ok(f.Host, "disks are locked by "+v.Locks)
	}
}

func checkBoot(b *book, f *Facts) {
	if f.VMs == nil {
		return
	}
	switch f.Boot.Gate {
	case haven.No:
		b.fail(f.Host, "haven-gate.service is not enabled",
			"At a boot, libvirt and libvirt-guests may start VMs that run elsewhere by then: they would run twice.",
			"'systemctl unmask haven-gate.service'.")
	case haven.Yes:
		if dir := f.Boot.Unguarded; dir != "" {
			b.fail(f.Host, "haven-gate.service does not know the agent's data directory, "+dir,
				"At a boot, libvirt and libvirt-guests may start VMs that run elsewhere by then: they would run twice.",
				"'systemctl edit --full haven-gate': "+dir+" in the place of /var/lib/haven, wherever that stands.")
			break
		}
		b.ok(f.Host, "the boot gate is enabled")
	case haven.Unknown:
	}
	if f.Boot.Guests == haven.Yes && f.Boot.OnShutdown == "suspend" {
		b.warn(f.Host, "libvirt-guests suspends VMs to disk when the host shuts down",
			"Haven does not resume such a VM, since somebody may have run it since: it boots anew, as after a crash.",
			"ON_SHUTDOWN=shutdown in /etc/default/libvirt-guests or /etc/sysconfig/libvirt-guests.")
	}
}

// checkFencing looks at the tests of fence devices. That a host has none is told by the
// check of the configuration.
func checkFencing(b *book, s *Seen) {
	for _, h := range s.Devices {
		for _, d := range h.Devices {
			checkDevice(b, s, h.Host, d)
		}
	}
}

func checkDevice(b *book, s *Seen, host haven.HostID, d client.DeviceWord) {
	name := "fence device " + d.Device
	again := " Then: 'haven fence test " + string(host) + "'."
	switch {
	case d.Failed != "":
		b.fail(host, fmt.Sprintf("%s fails its test (%s): %s", name, d.Failed, d.Detail),
			"When the host falls silent it cannot be proved off with this device, and its VMs wait.",
			strings.TrimSuffix(upper(orElse(d.Advice, "look at its settings and its firmware")), ".")+"."+again)
	case d.Tested.IsZero():
		b.warn(host, name+" was not tested yet", "Whether it would do is not known.", "'haven fence test "+string(host)+"'.")
	case s.Cluster.Master == "":
		// Whom to trust is in the ledger.
		b.ok(host, name+" answers")
	case !d.Trusted:
		b.warn(host, name+" answers, but its \"off\" would be no proof now: "+d.Why,
			"The VMs of a host that lost its power would wait.", "'haven hosts "+string(host)+"' shows the details, and docs/fencing.md says what to do.")
	default:
		b.ok(host, fmt.Sprintf("%s answers, and its \"off\" would be a proof", name))
	}
	switch d.Restore {
	case "stay-off":
		b.warn(host, "its board leaves it off after a loss of power",
			"When the power of the whole room fails and returns, such hosts stay off, and VMs wait until somebody presses the buttons.",
			"Set the board's power restore policy to the previous state: 'ipmitool chassis policy previous'.")
	case "previous", "on":
		b.ok(host, "its board powers it on again after a loss of power")
	}
}

func orElse(text, other string) string {
	if text == "" {
		return other
	}
	return text
}

func upper(text string) string { return strings.ToUpper(text[:1]) + text[1:] }

func checkWatchdog(b *book, f *Facts) {
	w := f.Watchdog
	users := ""
	if len(w.Users) > 0 {
		users = "; it is open in " + list(w.Users, 3)
	}
	why := "When this host and its BMC lose their power together, nothing proves that it is off, and its VMs wait for an operator."
	switch {
	case w.Configured == "" && len(w.Present) > 0 && len(w.Users) == 0:
		b.ok(f.Host, "there is a watchdog, "+w.Present[0]+", which Haven is not told to use (fencing.watchdog)")
	case w.Configured == "":
	case w.Configured == "auto" && w.View != nil && w.View.State == "armed" && w.View.Why == "":
		b.ok(f.Host, "the watchdog is armed; "+w.View.Device+" was chosen")
	case w.Configured == "auto" && w.Unusable != "" && (w.View == nil || w.View.State == "off"):
		b.fail(f.Host, w.Unusable, why, "docs/watchdog.md says what to do. Then restart the agent.")
	case len(w.Users) > 0:
		b.fail(f.Host, "another program uses the watchdog: "+list(w.Users, 3), why+" One program alone can have it.",
			"Take it from that program, or name a second device; docs/watchdog.md says how.")
	case w.Configured != "auto" && !slices.Contains(w.Present, w.Configured), len(w.Present) == 0:
		b.fail(f.Host, "there is no watchdog "+w.Configured, why, "Load its driver, or correct fencing.watchdog.device.")
	case w.View == nil:
	case w.View.Why != "":
		b.fail(f.Host, "the watchdog is "+w.View.State+": "+w.View.Why+users, why, "docs/watchdog.md says what to do.")
	case w.View.State != "armed":
		b.warn(f.Host, "the watchdog is "+w.View.State, why, "It is armed when a master answers and beats are written. When this lasts, the agent's log says why.")
	default:
		b.ok(f.Host, "the watchdog is armed")
	}
}
