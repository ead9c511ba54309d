package config

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/haven-ha/haven"
)

// commandDevice is one host's fence device with driver command.
type commandDevice struct {
	host haven.HostID
	name string
	Device
}

// defaultOffTimeout is well above the msgwait of sbd on multipath storage, which is some minutes.
const defaultOffTimeout = 10 * time.Minute

// IsSBD reports whether the program is fence_sbd.
func (c Command) IsSBD() bool { return filepath.Base(c.Program) == "fence_sbd" }

// OffCompletionTimeout returns the timeout of an off command that must run to completion. It returns zero if the
// device confirms a power-off through its status action instead.
func (c Command) OffCompletionTimeout() time.Duration {
	if !c.OffMustComplete && !c.IsSBD() {
		return 0
	}
	return cmp.Or(c.OffTimeout, defaultOffTimeout)
}

// UnfencesAtBoot reports whether the host itself must run the device's "on" action at boot, to regain access to its storage.
func (c Command) UnfencesAtBoot() bool {
	return c.OnAtBoot || slices.Contains([]string{"fence_scsi", "fence_mpath"}, filepath.Base(c.Program))
}

// ReportsHostPower reports whether the device's status action returns the power state of the host itself, and not of an outlet.
func (c Command) ReportsHostPower() bool {
	bmcs := []string{
		"fence_ipmilan", "fence_redfish", "fence_idrac", "fence_drac", "fence_ilo", "fence_imm", "fence_amt", "fence_rsa", "fence_rsb", "fence_alom",
		"fence_cisco_ucs", "fence_bladecenter", "fence_hpblade", "fence_intelmodular",
	}
	return c.ReadsChassis || slices.ContainsFunc(bmcs, func(prefix string) bool { return strings.HasPrefix(filepath.Base(c.Program), prefix) })
}

// fault is an error or a warning about a device. Its key is relative to the section being checked.
type fault struct{ key, message, advice string }

// checkCommandDevices checks the fence devices with driver command. fencing/command repeats most of these checks,
// but a failure there prevents the agent from starting.
func (k *checker) checkCommandDevices() {
	reported := map[string]bool{} // A fault that many hosts share is reported once.
	reportOnce := func(report func(string, string, ...string), p commandDevice, f fault) {
		keys := k.commandKeys(p, f.key)
		if at := fmt.Sprint(k.src.positionOf(keys...), f.message); !reported[at] {
			reported[at] = true
			report(f.message, f.advice, keys...)
		}
	}
	targets := map[string][]commandDevice{}
	for _, id := range k.c.HostIDs() {
		h := k.c.Hosts[id]
		for _, n := range h.Fencing.InUse() {
			p := commandDevice{id, n, h.Fencing.Devices[n]}
			if p.Driver != "command" {
				continue
			}
			if f := p.fault(); f.message != "" {
				reportOnce(k.reject, p, f)
				continue
			}
			for _, f := range p.warnings() {
				reportOnce(k.warn, p, f)
			}
			if p.Command.Program != "" {
				targets[p.target()] = append(targets[p.target()], p)
			}
		}
	}
	for _, t := range sortedKeys(targets) {
		k.rejectSharedTarget(targets[t])
	}
}

// commandKeys returns the keys at which to report a fault in a command section. The host's key comes
// first if the host overrides the cluster's.
func (k *checker) commandKeys(p commandDevice, name string) []string {
	own, common := deviceKey(p.host, p.name)+".command", "fencing.devices."+p.name+".command"
	if k.isSet(own+"."+name) || !k.isSet("fencing.devices."+p.name) {
		own, common = common, own
	}
	return []string{common + "." + name, own + "." + name, common, own, common + ".style", own + ".style"}
}

// fault returns the first error in the device's settings, or the zero fault.
func (p commandDevice) fault() fault {
	c := p.Command
	switch {
	case c.ExitOn == c.ExitOff:
		return fault{"exit_off", fmt.Sprintf("exit code %d of device %s means both on and off", c.ExitOff, p.name), "give each a code of its own"}
	case c.Words.Off == "" && c.Words.Blink == "":
		return fault{"words.off", fmt.Sprintf("device %s has no off action, so it cannot fence", p.name), "set words.off to the program's name for it, or remove the device from the levels"}
	case c.Words.powersOff(c.Words.Status):
		return p.harmfulTest("status")
	case c.Words.powersOff(c.Words.Test):
		return p.harmfulTest("test")
	case c.OnAtBoot && c.Proves != ProvesStorage:
		return fault{"on_at_boot", fmt.Sprintf("device %s is switched on by its own host, so it cannot be one that cuts the power", p.name), "add proves: storage, or remove on_at_boot"}
	case c.OffTimeout > 0 && c.OffCompletionTimeout() == 0:
		return fault{"off_timeout", fmt.Sprintf("has no effect: the off of device %s need not complete", p.name), "add off_must_complete: true, or use run_timeout"}
	case c.Style != "arguments":
		return p.agentFault()
	}
	acts := false
	for i, arg := range c.Arguments {
		without, err := expandPlaceholders(arg, p.placeholders(""))
		if err != nil {
			return fault{fmt.Sprintf("arguments.%d", i), "has an unknown placeholder", "use {action}, {address}, {host}, {username} or {password_file}; write a literal brace twice"}
		}
		if _, named := SecretName(p.PasswordFile); named && strings.Contains(strings.ReplaceAll(arg, "{{", ""), "{password_file}") {
			return fault{fmt.Sprintf("arguments.%d", i), fmt.Sprintf("needs a file, but the password of device %s is a secret of the cluster", p.name), "name a file in password_file, or use style: fence-agents"}
		}
		with, _ := expandPlaceholders(arg, p.placeholders("off"))
		acts = acts || with != without
	}
	switch {
	case !acts:
		return fault{"arguments", fmt.Sprintf("no argument of device %s has {action} in it: its program could not tell off from status", p.name), "add {action} to arguments, or set style: fence-agents"}
	case len(c.Options) > 0:
		return fault{"options", "options are for fence agents", "write them as arguments, or set style: fence-agents"}
	case c.Words.Status != "" && c.ExitOff <= 2:
		// P2: the exit code for a missing script must not count as proof that a host is off.
		return fault{
			"exit_off",
			fmt.Sprintf("exit code %d of device %s means off, but programs also return it on errors, such as an unreadable script: a running host could be taken for off", c.ExitOff, p.name),
			"make the program return a distinct code for off, such as 11, and set it here",
		}
	}
	return fault{}
}

// powersOff reports whether an action powers a host off or reboots it. Fence agents ignore its case.
func (w ActionNames) powersOff(action string) bool {
	return action != "" && (action == w.Off || slices.Contains([]string{"off", "reboot"}, strings.ToLower(action)))
}

// harmfulTest returns the fault of an action that is run for healthy hosts and would fence them.
func (p commandDevice) harmfulTest(action string) fault {
	return fault{
		"words." + action,
		fmt.Sprintf("the %s action of device %s would fence running hosts each time the device is tested", action, p.name),
		`name an action that changes nothing, or set it to ""`,
	}
}

// agentFault returns the first error in the settings of a device with style fence-agents.
func (p commandDevice) agentFault() fault {
	if len(p.Command.Arguments) > 0 {
		return fault{"arguments", "a fence agent gets its options on standard input, not as arguments", "write them as options"}
	}
	own := map[string]string{"action": "words", "ip": "address", "ipaddr": "address", "username": "username", "login": "username", "password": "password_file", "passwd": "password_file"}
	for _, name := range sortedKeys(p.Command.Options) {
		switch {
		case name == "" || strings.ContainsAny(name, "=\n\x00 "):
			return fault{"options", "has a name that is empty, or has a blank or an equals sign in it", "write the name alone before the colon, as in plug: \"3\""}
		case own[name] != "":
			return fault{"options." + name, "is set by Haven itself", "remove it: it comes from " + own[name] + " of the device"}
		}
	}
	return fault{}
}

// warnings returns the settings that are valid but limit the device's usefulness.
func (p commandDevice) warnings() (all []fault) {
	if _, set := p.Command.Options["power_timeout"]; set && p.Command.IsSBD() {
		all = append(all, fault{"options.power_timeout", "is ignored: fence_sbd would report success after that time, even if msgwait has not passed", "remove it; off_timeout limits the command"})
	}
	if p.Command.Words.Status == "" && p.Command.OffCompletionTimeout() == 0 {
		all = append(all, fault{"words.status", fmt.Sprintf("device %s has no status action, so it proves nothing: the VMs of a host that it powers off wait for another proof", p.name), "set words.status if the program has such an action"})
	}
	placeholders := p.placeholders("off")
	for i, arg := range p.Command.Arguments {
		for _, place := range sortedKeys(placeholders) {
			if placeholders[place] == "" && strings.Contains(strings.ReplaceAll(arg, "{{", ""), "{"+place+"}") {
				all = append(all, fault{fmt.Sprintf("arguments.%d", i), fmt.Sprintf("{%s} would be empty: device %s has no %s", place, p.name, place), "add " + place + " to the device, or remove the placeholder"})
			}
		}
	}
	return all
}

// placeholders returns the value of each placeholder in the program's arguments.
func (p commandDevice) placeholders(action string) map[string]string {
	return map[string]string{"action": action, "address": p.Target(), "host": string(p.host), "username": p.Username, "password_file": p.PasswordFile}
}

// target returns the identity by which the driver distinguishes devices: the program, its arguments
// and its non-secret options.
func (p commandDevice) target() string {
	parts := []string{p.Command.Program}
	for _, arg := range p.Command.Arguments {
		filled, _ := expandPlaceholders(arg, p.placeholders("")) // The fault method has validated arg.
		parts = append(parts, filled)
	}
	if p.Command.Style != "arguments" {
		parts = append(parts, p.placeholders("")["address"])
		for _, name := range sortedKeys(p.Command.Options) {
			if !secretOption(name) {
				parts = append(parts, name+"="+p.Command.Options[name])
			}
		}
	}
	return strings.Join(parts, " ")
}

// rejectSharedTarget reports an error if devices with the same target belong to different hosts. The
// agent would refuse to use them.
func (k *checker) rejectSharedTarget(all []commandDevice) {
	hosts := map[haven.HostID]bool{}
	var shown, parts []string
	for _, p := range slices.Backward(all) {
		hosts[p.host] = true
		own, common := deviceKey(p.host, p.name), "fencing.devices."+p.name
		shown = append(shown, own, common)
		for _, key := range []string{".address", ".command.program", ".command.arguments", ".command.options"} {
			parts = append(parts, own+key, common+key)
		}
	}
	if len(hosts) > 1 {
		k.reject(fmt.Sprintf("the program gets the same arguments for %s: the wrong host could be powered off", joinWords(slices.Sorted(maps.Keys(hosts)))),
			"give each host its own outlet, as an option or address of its device, or put {host} into arguments", append(shown, parts...)...)
	}
}

// expandPlaceholders expands the placeholders in one argument, as fencing/command does. {{ and }} are literal braces.
func expandPlaceholders(arg string, placeholders map[string]string) (string, error) {
	var b strings.Builder
	for {
		i := strings.IndexAny(arg, "{}")
		if i < 0 {
			return b.String() + arg, nil
		}
		b.WriteString(arg[:i])
		if arg = arg[i:]; strings.HasPrefix(arg, "{{") || strings.HasPrefix(arg, "}}") {
			b.WriteByte(arg[0])
			arg = arg[2:]
			continue
		}
		name, rest, closed := strings.Cut(arg[1:], "}")
		value, known := placeholders[name]
		if arg[0] == '}' || !closed || !known {
			return "", errors.New("unknown placeholder")
		}
		b.WriteString(value)
		arg = rest
	}
}
