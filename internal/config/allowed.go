package config

import (
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
)

const maxAllowedPrograms = 64

// ErrProgramNotAllowed is returned for a program of the cluster's settings that the host's own
// file does not allow.
var ErrProgramNotAllowed = errors.New("not in allowed_programs")

// Program is something that the settings make a host execute as root.
type Program struct {
	// Key is the setting that names the program. For a fence device, it is the key below a host that uses
	// the device.
	Key string
	// Argv is the program and its arguments, with placeholders. For a fence agent's option that runs
	// another program or writes a file, it has the single element NAME=VALUE.
	Argv []string
}

// String returns the command line, as allowed_programs takes it.
func (p Program) String() string { return strings.Join(p.Argv, " ") }

// Programs returns every program that the settings make a host run, each command line once.
func (c *Config) Programs() []Program {
	var all []Program
	seen := map[string]bool{}
	add := func(programs []Program) {
		for _, p := range programs {
			if line := strings.Join(p.Argv, "\x00"); !seen[line] {
				seen[line] = true
				all = append(all, p)
			}
		}
	}
	for _, id := range c.Hypervisors() {
		f := c.Hosts[id].Fencing
		for _, name := range f.InUse() {
			add(f.Devices[name].programs(HostKey(id, subKey("fencing.devices", name))))
		}
	}
	for i, step := range c.LockRelease {
		add(programAt(fmt.Sprintf("lock_release.%d.command", i), step.Command))
		add(programAt(fmt.Sprintf("lock_release.%d.test_command", i), step.TestCommand))
	}
	return all
}

func programAt(key string, argv []string) []Program {
	if len(argv) == 0 || argv[0] == "" {
		return nil
	}
	return []Program{{key, argv}}
}

// programs returns what the device at key runs, other than Ceph's own program in its usual place.
func (v Device) programs(key string) []Program {
	switch {
	case v.Driver == "nfs":
		return programAt(key+".nfs.command", v.NFS.Command)
	case v.Driver == "ceph" && v.Ceph.ProgramPath() != (Ceph{}).ProgramPath():
		return programAt(key+".ceph.program", []string{v.Ceph.Program})
	case v.Driver != "command":
		return nil
	}
	all := programAt(key+".command.program", append([]string{v.Command.Program}, v.Command.Arguments...))
	for _, name := range sortedKeys(v.Command.Options) {
		if optionRunsOrWrites(name) {
			all = append(all, Program{subKey(key+".command.options", name), []string{name + "=" + v.Command.Options[name]}})
		}
	}
	return all
}

// optionRunsOrWrites reports whether an option makes a fence agent run another program or write a file.
func optionRunsOrWrites(option string) bool {
	option = foldKey(strings.TrimSpace(option))
	return slices.Contains([]string{"ssh_options", "exec", "debug", "debug_file", "logfile", "runonfail", "runonwarn"}, option) ||
		strings.HasSuffix(option, "_script") || strings.HasSuffix(option, "_path")
}

// allowsProgram reports whether the host's own file allows a program: by its path alone, with any
// arguments; by its whole command line; or by naming that command line in settings of its own.
func (c *Config) allowsProgram(p Program) bool {
	if !c.Managed() {
		return true
	}
	return c.listsProgram(p) || slices.ContainsFunc(c.src.managed.file.programs, func(own Program) bool { return slices.Equal(own.Argv, p.Argv) })
}

func (c *Config) listsProgram(p Program) bool {
	return slices.ContainsFunc(c.AllowedPrograms, func(entry string) bool { return entry == p.Argv[0] || slices.Equal(strings.Fields(entry), p.Argv) })
}

// AllowedByFileOnly returns the programs, without arguments, that this host would refuse if its file
// had only local keys.
func (c *Config) AllowedByFileOnly() (names []string) {
	for _, p := range c.Programs() {
		if c.allowsProgram(p) && !c.listsProgram(p) && !slices.Contains(names, p.Argv[0]) {
			names = append(names, p.Argv[0])
		}
	}
	return names
}

// FileTrimmingAdvice returns advice on what to add to the host's file before the cluster's settings
// are deleted from it, or "" if nothing is needed.
func (c *Config) FileTrimmingAdvice() string {
	var steps []string
	if names := c.AllowedByFileOnly(); len(names) > 0 {
		steps = append(steps, "add "+strings.Join(names, ", ")+" to allowed_programs (or the host refuses that after its next restart)")
	}
	if len(c.Peers) == 0 {
		steps = append(steps, "list other hosts in peers")
	}
	if len(steps) == 0 {
		return ""
	}
	return "before you delete the settings from a host's file, " + strings.Join(steps, " and ")
}

// DisallowedPrograms returns the programs of the settings that this host does not allow.
func (c *Config) DisallowedPrograms() []Program {
	return slices.DeleteFunc(c.Programs(), c.allowsProgram)
}

// AllowsDevice returns ErrProgramNotAllowed if this host must not use the fence device.
func (c *Config) AllowsDevice(v Device) error { return c.allowsAll(v.programs("")) }

// AllowsLockRelease returns ErrProgramNotAllowed if this host must not run the step.
func (c *Config) AllowsLockRelease(s LockRelease) error { return c.allowsAll(programAt("", s.Command)) }

// AllowsCommand returns ErrProgramNotAllowed unless allowed_programs has a command line that an
// operator asks this host to run.
func (c *Config) AllowsCommand(argv []string) error {
	if p := (Program{Argv: argv}); len(argv) == 0 || !c.listsProgram(p) {
		return fmt.Errorf("%q is %w", p, ErrProgramNotAllowed)
	}
	return nil
}

func (c *Config) allowsAll(programs []Program) error {
	for _, p := range programs {
		if !c.allowsProgram(p) {
			return fmt.Errorf("%q is %w of this host's haven.yaml", p, ErrProgramNotAllowed)
		}
	}
	return nil
}

// allowedPrograms checks the list, and warns of programs that this host will not run.
func (k *checker) allowedPrograms() {
	for i, entry := range k.c.AllowedPrograms {
		key := fmt.Sprintf("allowed_programs.%d", i)
		switch option, _, isOption := strings.Cut(entry, "="); {
		case entry == "" || (isOption && optionRunsOrWrites(option)):
		case !filepath.IsAbs(entry):
			k.reject("does not begin with the absolute path of a program", "write the path as in the settings, such as /usr/sbin/fence_apc", key)
		case slices.Contains([]string{"sh", "bash", "dash", "env", "ssh", "sudo", "perl", "python3"}, filepath.Base(entry)) && !strings.Contains(entry, " "):
			k.warn("can run any other program, and is allowed with any arguments", "write the whole command line, so that only that is allowed", key)
		}
	}
	reported := map[string]bool{}
	for _, p := range k.c.DisallowedPrograms() {
		if !reported[p.Argv[0]] {
			reported[p.Argv[0]] = true
			k.warn(fmt.Sprintf("this host will not run %q, because its own file does not allow that", p), "add it to allowed_programs in this host's haven.yaml", p.Key)
		}
	}
}

// NeedsAdmin reports whether changing a canonical key could give control over a host or access to a
// secret. Examples are programs and their arguments, file paths, addresses that receive a password,
// and the host list. It returns true for every key that is not known to be harmless.
func NeedsAdmin(key string) bool {
	if _, rest, ok := SplitHostKey(key); ok {
		key = rest
	}
	if Within(key, "response.network_lost.gateways") {
		return true
	}
	if parts := splitKey(key); len(parts) == 4 && parts[0] == "notify" {
		return parts[3] != "min_severity"
	}
	return !slices.ContainsFunc([]string{
		"zone", "raft", "detection", "response", "holds", "migration",
		"gossip.probe_interval", "gossip.probe_timeout", "gossip.suspicion_multiplier", "gossip.gossip_interval", "gossip.push_pull_interval", "gossip.rejoin_interval",
		"heartbeat.interval", "heartbeat.stale_after", "heartbeat.io_timeout",
		"fencing.action", "fencing.release", "fencing.limit", "fencing.check_interval", "fencing.verify_timeout",
		"restart.protect", "restart.max_starts_in_flight", "restart.max_starts_total", "restart.memory_reserve_mib", "restart.memory_overhead_mib",
		"restart.memory_percent", "restart.vcpu_ratio", "restart.host_failures", "restart.admission", "restart.wait_for_dark_hosts",
		"notify.min_severity", "notify.messages_per_minute", "notify.remind_every", "notify.queue",
	}, func(harmless string) bool { return Within(key, harmless) })
}
