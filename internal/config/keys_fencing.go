package config

import (
	"time"

	"github.com/haven-ha/haven"
)

func (f *Fencing) keys() []field {
	return []field{
		actionKey(&f.Action, "What to do to a failed host. none: only report it. off: power it off and verify that. reboot: as off, then power it on once its VMs are placed elsewhere; a host that was found off, or is fenced twice within a day, stays off. haven init sets reboot. blink: only blink its identify light. With none and blink, Haven revokes no storage lease either, and its VMs wait for another proof."),
		releaseKey(&f.Release, "When a fenced host may get VMs again. auto: after it has booted and reported its VMs. manual: after that and \"haven fence release\"."),
		section("limit", "The power-off limit of the whole cluster. At the limit Haven powers off no more hosts, revokes no storage lease, and raises an alarm.", []field{
			integer("count", &f.Limit.Count, 1, 100, "Number of power-offs allowed within the window."),
			duration("window", &f.Limit.Window, time.Minute, 7*24*time.Hour, "Length of the sliding window."),
			section("per_host", "The power-off limit of any one host. At the limit, fencing of that host is held, and action reboot does not power it on again.", []field{
				integer("count", &f.Limit.PerHost.Count, 0, 100, "Number of power-offs allowed within the window; 0 means no per-host limit."),
				duration("window", &f.Limit.PerHost.Window, time.Minute, 7*24*time.Hour, "Length of the sliding window."),
			}),
		}),
		levels("levels", &f.Levels, "Fencing levels, each a list of device names. Levels are tried in order, and all devices of a level must succeed. Put the outlets of two power supplies in one level."),
		storageKey(&f.Storage, "Devices that cut a failed host off from its storage. They run side by side with the levels, the watchdog and each other. VMs whose writable disks are all covered restart without a power-off. See docs/reference/storage-fencing.md."),
		duration("check_interval", &f.CheckInterval, 10*time.Second, 4*time.Minute, "How often each device is tested in the background. The tests find faults such as a wrong password early. A device without a GUID is trusted only if it reported \"on\" for the live host in the last ten minutes."),
		duration("verify_timeout", &f.VerifyTimeout, 40*time.Second, 10*time.Minute, "How long to wait for a device to report \"off\", including repeated power commands, before trying the next level. Slow BMCs need 10 s to switch and report it 20 s later."),
		poisonPill(&f.PoisonPill, "Let a host reset itself when it finds a reset request from the master (a poison pill) on a store. If the host can reach a master, it asks for confirmation first. A pill is not a proof: VMs wait for the watchdog deadline or the host's next boot. Needs a store and fencing.watchdog."),
		boolean("lease", &f.Lease, "Use a storage lease on every host that can have one. A host that loses the master and every store then stops its own NFS traffic, so its VMs restart in less than a minute even if it has no BMC that answers. It obeys fencing.action and the safety limits, like a power-off. Needs a store, restart.release_nfs_locks and a helper with a password. 'haven init' turns it on, unless you decline. See docs/reference/storage-lease.md."),
		enum("pulled_plug", &f.PulledPlug, []PlugPolicy{PlugRestart, PlugOperator}, nil, "What you expect if a host loses power together with its BMC. restart: its VMs must restart without an operator, and 'haven status --check' fails if they would not. operator: you accept that they may wait for 'haven fence confirm', so that is only a warning. That also accepts the wait for a host that hangs in its shutdown. It turns no proof on or off. 'haven init' sets operator if you decline its proposal."),
		deviceTable(f.Devices, nil, "Fence devices by name, with the settings that all hosts have in common."),
		section("watchdog", "The host's watchdog device. It confirms a host off when no fence device answers. It needs a store, and is off unless a device is set, which 'haven init' does on a physical machine, unless you decline. Read docs/reference/watchdog.md before you enable it.", f.Watchdog.keys()),
		section("kdump", "Hosts that write a crash dump; see docs/reference/kdump.md. It is off by default.", f.Kdump.keys()),
	}
}

func poisonPill(dst *bool, doc string) field { return boolean("poison_pill", dst, doc) }

func actionKey(dst *haven.FenceAction, doc string) field {
	return enum("action", dst, []haven.FenceAction{haven.ActionNone, haven.ActionOff, haven.ActionReboot, haven.ActionBlink}, nil, doc)
}

func releaseKey(dst *FenceReleaseMode, doc string) field {
	return enum("release", dst, []FenceReleaseMode{ReleaseAuto, ReleaseManual}, nil, doc)
}

func (v *Device) keys() []field {
	return []field{
		enum("driver", &v.Driver, []string{"ipmi", "redfish", "command", "ceph", "nfs"}, map[string]string{
			"watchdog": "is not a fence device: set fencing.watchdog.device instead, which needs no fencing level",
			"manual":   "is not a fence device: 'haven fence confirm' works at any time, without one",
		}, "ipmi: IPMI over the network (RMCP+). redfish: Redfish over HTTPS. command: an external program, such as a fence agent. ceph: the Ceph blocklist. nfs: a Linux NFS server denies the host write access. Required, in the cluster's device or the host's."),
		deviceAddress(v, "Address of the BMC; set it for each host. With driver command it is optional and is passed to the program."),
		port(&v.Port, "Port of the BMC: UDP for ipmi, TCP for redfish. The default for redfish is 443."),
		username(&v.Username, "User name on the BMC, at most 16 characters for ipmi. Required for ipmi and redfish."),
		secretFile("password_file", &v.PasswordFile, "File with that user's password. Required for ipmi and redfish."),
		secretFile("kg_file", &v.KGFile, "For ipmi: file with the BMC key (K_g), if the BMC has one. It holds at most 20 characters, or 0x followed by their hexadecimal digits."),
		duration("timeout", &v.Timeout, 200*time.Millisecond, 30*time.Second, "Timeout of one reading or command, including the login. With ipmi, it applies until the BMC first answers, and the call may then take 25 s. A BMC that timed out gets longer on the next calls, until it is fast again. The default for redfish is 15s, because slow BMCs need 3 s for each of four or five requests."),
		enum("cipher_suite", &v.CipherSuite, []CipherSuite{"auto", "17", "3"}, nil, "IPMI cipher suite. auto tries 17, then 3. If failed logins lock the account, set the one that works."),
		enum("privilege", &v.Privilege, []string{"operator", "administrator"}, nil, "For ipmi: privilege level of the session. Unset means operator. Use administrator only if the BMC accepts no lower level."),
		enum("workaround", &v.Workaround, []string{"none", "intel20"}, nil, "For ipmi: intel20 logs in as early Intel BMCs expect, like FreeIPMI's workaround of that name. Other BMCs then refuse the login. See docs/reference/fencing.md for the workarounds that need no setting."),
		coversKey(&v.Covers),
		v.Ceph.section(),
		section("redfish", "Settings for driver redfish. The BMC's certificate is always verified, by ca_file or pin, so that no other machine at its address can report \"off\".", v.Redfish.keys()),
		section("command", "Settings for driver command. The program runs as root, without a shell, in a process group that is killed on timeout.", v.Command.keys()),
		section("nfs", "Settings for driver nfs, which is valid only in fencing.storage. See docs/recipes/nfs.md.", v.NFS.keys()),
	}
}

func (r *Redfish) keys() []field {
	return []field{
		resource("system", &r.System, "Path of the host's system resource, such as /redfish/v1/Systems/1. Needed only if the BMC manages several systems."),
		file("ca_file", &r.CAFile, "CA certificates that the BMC's certificate is verified against. The file is read for each session."),
		line("certificate_name", &r.CertificateName, "With ca_file: the name in the BMC's certificate, if it is not the BMC's address."),
		fingerprint("pin", &r.Pin, "SHA-256 of the public key in the BMC's certificate. Without ca_file, the certificate may be self-signed, expired or issued for another name. With ca_file, both checks must pass."),
		enum("session", &r.Session, []string{"session", "basic"}, nil, "session: log in, and delete the session afterwards; a slow BMC's session is reused for 3 s. basic: send the user name and password with each request, for BMCs whose sessions do not work."),
	}
}

func (c *Command) keys() []field {
	w := &c.Words
	return []field{
		file("program", &c.Program, "Path of the program. Required. Keep it on a local disk: if its storage hangs, the device is unusable until the storage is back."),
		enum("style", &c.Style, []string{"arguments", "fence-agents"}, nil, "arguments: pass the arguments below. fence-agents: write name=value lines to standard input, as /usr/sbin/fence_* expect, with the address as ipaddr, the user as login and the password as passwd."),
		texts("arguments", &c.Arguments, 64, "Arguments for style arguments; one must contain {action}. Haven fills in {action}, {address}, {host}, {username} and {password_file}. Write a literal brace twice. Never put a password here: every user can read the arguments of a process."),
		textTable("options", &c.Options, "Extra options for style fence-agents, such as plug: \"3\"."),
		section("words", "The program's name for each action. Set \"\" for an action that it does not support. A device without a status action proves nothing. If the program has none, set status to \"\", or its usage error may be read as a power state.", []field{
			lineOrNone("off", &w.Off, "Power off immediately."),
			lineOrNone("on", &w.On, "Power on."),
			lineOrNone("blink", &w.Blink, "Blink the identify light."),
			lineOrNone("blink_off", &w.BlinkOff, "Turn the identify light off."),
			lineOrNone("status", &w.Status, "Report the power state through the exit code."),
			lineOrNone("test", &w.Test, "A harmless check that off would work. If empty, status is used."),
		}),
		integer("exit_on", &c.ExitOn, 0, 125, "Exit code of status that means on."),
		integer("exit_off", &c.ExitOff, 0, 125, "Exit code of status that means off. Any other code means unknown. Fence agents use 0 and 2. In your own program avoid 0, 1 and 2, and use for example 10 and 11: shells and interpreters exit with 2 when they cannot read a script, which would be read as off."),
		enum("proves", &c.Proves, []string{ProvesPower, ProvesStorage}, nil, "What the device's \"off\" proves. power: the host is off. storage: the host is cut off from its disks and may still run, as with fence_scsi or a switch port. Its VMs then restart elsewhere, and it counts as dead until it boots again; action reboot does not restore its access. Haven rejects power for a fence agent whose metadata says that it cuts storage."),
		duration("run_timeout", &c.RunTimeout, time.Second, 2*time.Minute, "How long one run may take. A fence agent's off waits for the result itself, by default for up to 20 s."),
		boolean("off_must_complete", &c.OffMustComplete, "Only an off command that finishes with exit code 0 is a proof; the status proves nothing. For programs that wait until the host must be down. Always true for fence_sbd."),
		duration("off_timeout", &c.OffTimeout, 0, time.Hour, "How long an off command that must complete may take. 0s means 10m. For fence_sbd it must be longer than msgwait."),
		boolean("on_at_boot", &c.OnAtBoot, "The host itself runs the on command at boot, before its VMs start; the master never does. Needs proves: storage. Always true for fence_scsi and fence_mpath."),
		boolean("reads_chassis", &c.ReadsChassis, "The status is the power state of the host itself, as a BMC reports it, and not that of an outlet. Its \"off\" then counts even while an outlet of another level is on. Always true for BMC agents such as fence_ipmilan and fence_redfish."),
	}
}

// deviceTable declares a table of fence devices that is decoded into dst. Each device inherits from
// the device of the same name in base, if there is one.
func deviceTable(dst, base map[string]Device, doc string) field {
	return table("devices", "section of devices", doc, checkName, func(n string) ([]field, func()) {
		v, ok := base[n]
		if !ok {
			v = defaultDevice()
		}
		return v.keys(), func() { dst[n] = v }
	})
}
