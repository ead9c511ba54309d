package doctor

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/plain"
)

func checkStores(b *reportBuilder, f *Facts) {
	for _, s := range f.Stores {
		name := "store " + s.Name
		if point := f.System.UnmountedStores[s.Name]; point != "" && s.Error != "" {
			b.fail(f.Host, name+": "+point+" is not mounted", "This host cannot write heartbeats there, or start VMs with disks there.",
				"Check that the storage server is up, then run 'mount "+plain.ShellQuote(point)+"'.")
			continue
		}
		slowest := max(s.Read, s.Write)
		switch {
		case s.HungFor > 0:
			b.fail(f.Host, fmt.Sprintf("%s has not answered for %s", name, plain.Duration(s.HungFor.Duration())),
				"This host cannot write or read heartbeats there, and VMs with disks there hang.",
				"Check the storage, then run 'haven store check "+s.Name+"'.")
		case s.Stale && s.Mount != nil:
			b.fail(f.Host, name+": "+plain.StaleMount(s.Mount.Point), "This host cannot write heartbeats there, and VMs with disks there get I/O errors.",
				"Check that the server exports it, then mount it again with '"+plain.MountAgain(s.Mount.Point)+"'.")
		case s.Error != "":
			b.fail(f.Host, name+": "+s.Error, "Without stores, a host that is cut off cannot be told from a dead one.",
				"Check that "+s.Place+" is mounted or mapped here. 'haven store check "+s.Name+"' names the cause, and says if the store was never created.")
		case s.Limit > 0 && 2*slowest >= s.Limit:
			b.warn(f.Host, fmt.Sprintf("%s took %s for one operation; %s are allowed", name, slowest.Duration(), s.Limit.Duration()),
				"Beyond that limit, the other hosts consider this host's storage heartbeat stopped.",
				"Find out what slows the storage, or choose 'detection.profile: calm'.")
		default:
			b.ok(f.Host, name+" can be read and written")
		}
		if s.Mount != nil {
			checkStoreMount(b, f, s)
		}
		if s.OwnedByQEMU {
			b.warn(f.Host, name+" belongs to QEMU's user", "A guest that breaks into its QEMU process could forge heartbeats.",
				"Move the store to an export of its own, as docs/recipes/nfs.md shows.")
		}
	}
}

// localTypes returns the types of file systems that only one host can mount.
func localTypes() []string {
	return []string{"ext2", "ext3", "ext4", "xfs", "btrfs", "zfs", "tmpfs", "overlay", "f2fs"}
}

func checkStoreMount(b *reportBuilder, f *Facts, s Store) {
	if slices.Contains(localTypes(), s.Mount.Type) {
		b.warn(f.Host, fmt.Sprintf("store %s is on %s, a local file system (%s)", s.Name, s.Mount.Type, s.Mount.Point),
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

// checkDisks checks the options of the NFS mounts that hold VM disks.
func checkDisks(b *reportBuilder, f *Facts) {
	for _, d := range f.Disks {
		where := fmt.Sprintf("%s, with disks of %s,", d.Mount.Point, plain.JoinAtMost(d.VMs, 3))
		good := true
		warn := func(found, why, do string) {
			good = false
			b.warn(f.Host, found, why, do)
		}
		if !isNFS(d.Mount) {
			continue
		}
		if o, is := option(d.Mount, "soft", "softerr"); is {
			warn(where+" is mounted "+o, "During a server outage, guests get I/O errors and may lose writes. On a hard mount they would wait.",
				"Mount it with the option hard. Haven copes with a mount that hangs.")
		}
		if o, is := localLockOption(d.Mount); is {
			warn(where+" is mounted "+o, "Its locks stay on this host: QEMU does not notice that a disk is in use on another host if somebody starts a VM twice by hand.",
				"Mount it with vers=4.1 or later and without that option. Haven then releases a dead host's locks by itself (docs/recipes/nfs.md).")
		}
		if o, is := option(d.Mount, "sync"); is {
			warn(where+" is mounted "+o, "Every write waits for the server, which slows down disks and VM starts.",
				"Mount it without that option. QEMU still honours the guest's flushes.")
		}
		if good {
			b.ok(f.Host, d.Mount.Point+" is not mounted soft, sync or with local locks")
		}
	}
}

func checkVMManager(b *reportBuilder, f *Facts) {
	v := f.VMs
	if v == nil {
		return
	}
	if v.Error != "" {
		b.fail(f.Host, "libvirt is not working: "+v.Error,
			"Its VMs cannot be listed. Failovers wait, because this host might be running the same VM.",
			"Run 'systemctl status libvirtd virtqemud', and check libvirt.socket in the configuration.")
		return
	}
	if v.Took.Duration() > time.Second {
		b.warn(f.Host, fmt.Sprintf("libvirt took %s to list the VMs", v.Took.Duration()),
			"A slow libvirt delays failovers.", "Look for hung storage, and for programs that poll libvirt heavily.")
	} else {
		b.ok(f.Host, "libvirt answers")
	}
	if len(v.Autostart) > 0 {
		b.fail(f.Host, "libvirt would start protected VMs by itself: "+plain.JoinAtMost(v.Autostart, 5),
			"After a reboot they could run twice, if they were restarted elsewhere meanwhile.",
			"The agent normally turns autostart off within seconds. If not, see its log, and run 'virsh autostart --disable VM'.")
	}
	switch {
	case v.LockManager == "" && len(v.BlockDeviceVMs) > 0:
		b.warn(f.Host, "nothing locks the disks of VMs on block devices: "+plain.JoinAtMost(v.BlockDeviceVMs, 3),
			"QEMU's own locks work across hosts only for files. Starting such a VM twice by hand would corrupt its disk.",
			"Set lock_manager in /etc/libvirt/qemu.conf (lockd or sanlock), with its leases on shared storage, on all hosts.")
	case v.LockManager == "":
		b.ok(f.Host, "disks are locked by QEMU itself")
	default:
		b.ok(f.Host, "disks are locked by "+v.LockManager)
	}
}

func checkBoot(b *reportBuilder, f *Facts) {
	if units := f.Boot.DisabledUnits; f.Agent && len(units) > 0 {
		b.warn(f.Host, "systemd does not start "+plain.Join(units)+" at boot",
			"After its next boot, the host would not rejoin the cluster properly.", "Run 'systemctl enable "+strings.Join(units, " ")+"'.")
	}
	for _, name := range f.Boot.TransientNetworks {
		b.warn(f.Host, "the libvirt network "+name+" is not persistent", "It is gone after the next boot, and its VMs cannot start there.",
			"Run 'virsh net-dumpxml "+plain.ShellQuote(name)+" | virsh net-define /dev/stdin'.")
	}
	if f.VMs == nil {
		return
	}
	switch f.Boot.GateEnabled {
	case haven.No:
		b.fail(f.Host, "haven-gate.service is not enabled",
			"At boot, libvirt or libvirt-guests could start VMs that already run on another host.",
			"Run 'systemctl unmask haven-gate.service'.")
	case haven.Yes:
		if dir := f.Boot.UnguardedDataDir; dir != "" {
			b.fail(f.Host, "haven-gate.service does not know the agent's data directory, "+dir,
				"At boot, libvirt or libvirt-guests could start VMs that already run on another host.",
				"Run 'systemctl edit --full haven-gate', and replace every /var/lib/haven with "+dir+".")
			break
		}
		b.ok(f.Host, "the boot gate is enabled")
	case haven.Unknown:
	}
	if f.Boot.LibvirtGuestsEnabled == haven.No && f.Boot.AutoShutdown == haven.No {
		b.warn(f.Host, "libvirt-guests is not enabled, so nothing stops the VMs in order when the host shuts down",
			"They are killed, and Haven does not see them end. It then mistakes a long reboot, such as a firmware update, for a hang, and may cut the power.",
			"Run 'systemctl enable --now libvirt-guests'.")
	}
	if f.Boot.LibvirtGuestsEnabled == haven.Yes && f.Boot.OnShutdown == "suspend" {
		b.warn(f.Host, "libvirt-guests suspends VMs to disk when the host shuts down",
			"A VM that restarts on another host meanwhile loses its saved memory, and boots as after a crash.",
			"Set ON_SHUTDOWN=shutdown in /etc/default/libvirt-guests or /etc/sysconfig/libvirt-guests.")
	}
}

// checkFencing reports the test results of the fence devices. A host without any is reported by checkConfig.
func checkFencing(b *reportBuilder, s *Collected) {
	for _, h := range s.Devices {
		for _, d := range h.Devices {
			checkDevice(b, s, h.Host, d)
		}
	}
}

func checkDevice(b *reportBuilder, s *Collected, host haven.HostID, d client.DeviceStatus) {
	name := "fence device " + d.Device
	again := " Then run 'haven fence test " + string(host) + "'."
	switch {
	case d.NewPin != "": // The advice ends with a command.
		b.fail(host, name+" has a new public key", "Haven sends it nothing, so if the host fails, its VMs may stay down.", d.Advice)
	case d.Failed != "":
		b.fail(host, fmt.Sprintf("%s fails its test (%s): %s", name, d.Failed, d.Detail),
			"If the host fails, this device cannot confirm that it is off, and its VMs may stay down.",
			strings.TrimSuffix(capitalize(cmp.Or(d.Advice, "check its settings and its firmware")), ".")+"."+again)
	case d.Tested.IsZero():
		b.warn(host, name+" was not tested yet", "It is not known whether it works.", "Run 'haven fence test "+string(host)+"'.")
	case s.Cluster.Master == "":
		// Trust is recorded in the ledger, so it is not checked without a master.
		b.ok(host, name+" answers")
	case !d.Trusted:
		b.warn(host, name+" answers, but is not trusted to confirm a power-off: "+d.Why,
			"If the host lost power, its VMs would stay down.", "'haven hosts "+string(host)+"' shows the details, and docs/recipes/bmcs.md says what to do.")
	default:
		b.ok(host, fmt.Sprintf("%s answers and is trusted to confirm a power-off", name))
	}
	const alwaysOn = "Set the BMC's power restore policy to always on: 'ipmitool chassis policy always-on'."
	switch d.Restore {
	case "stay-off":
		b.warn(host, "its BMC is set to stay off after a power loss",
			"After a site-wide power cut, the host and its VMs stay off until somebody powers it on.", alwaysOn)
	case "previous":
		b.warn(host, "its BMC powers it on after a power loss only if it was on before",
			"After 'haven cluster shutdown', the host and its VMs stay off when power returns.", alwaysOn)
	case "on":
		b.ok(host, "its BMC powers it on again after a power loss")
	}
}

func capitalize(text string) string { return strings.ToUpper(text[:1]) + text[1:] }

func checkWatchdog(b *reportBuilder, f *Facts) {
	w := f.Watchdog
	users := ""
	if len(w.Users) > 0 {
		users = "; it is open in " + plain.JoinAtMost(w.Users, 3)
	}
	why := "If this host and its BMC lose power together, nothing confirms that it is off, and its VMs wait for an operator."
	switch {
	case w.Configured == "" && len(w.Present) > 0 && len(w.Users) == 0:
		b.ok(f.Host, "there is a watchdog, "+w.Present[0]+", which Haven is not configured to use (fencing.watchdog)")
	case w.Configured == "":
	case w.Configured == "auto" && w.View != nil && w.View.State == "armed" && w.View.Why == "":
		b.ok(f.Host, "the watchdog is armed; "+w.View.Device+" was chosen")
	case w.Configured == "auto" && w.Unusable != "" && (w.View == nil || w.View.State == "off"):
		b.fail(f.Host, w.Unusable, why, "docs/reference/watchdog.md says what to do. Then restart the agent.")
	case len(w.Users) > 0:
		b.fail(f.Host, "another program uses the watchdog: "+plain.JoinAtMost(w.Users, 3), why+" Only one program can use a watchdog.",
			"Disable it in that program, or configure another device; see docs/reference/watchdog.md.")
	case w.Configured != "auto" && !slices.Contains(w.Present, w.Configured), len(w.Present) == 0:
		b.fail(f.Host, "there is no watchdog "+w.Configured, why, "Load its driver with "+loadDriver+", or correct fencing.watchdog.device.")
	case w.View == nil:
	case w.View.Why != "":
		b.fail(f.Host, "the watchdog is "+w.View.State+": "+w.View.Why+users, why, "docs/reference/watchdog.md says what to do.")
	case w.View.Standby != "":
		b.ok(f.Host, "the watchdog is on standby, because "+w.View.Standby)
	case w.View.State != "armed":
		b.warn(f.Host, "the watchdog is "+w.View.State, why, "It is armed once there is a master and storage heartbeats work. If this lasts, run 'journalctl -u havend'.")
	default:
		b.ok(f.Host, "the watchdog is armed")
	}
}
