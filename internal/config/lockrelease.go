package config

import (
	"fmt"
	"net/netip"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/haven-ha/haven"
)

const (
	maxLockReleases     = 16
	maxStorageAddresses = 8
)

// LockRelease is one step that makes a storage server drop the locks of a host
// that is confirmed off.
type LockRelease struct {
	Name    string
	Paths   []string // mount points whose locks the step releases
	Command []string // program and arguments, with placeholders
	Timeout time.Duration
	// TestCommand shows that Command would work, and releases nothing. Optional.
	TestCommand []string `json:",omitempty"`
}

// LockReleaseFor returns the step that covers an absolute path, which may be a
// mount point or a file below it. If several do, the one with the longest
// matching path is returned. It does not touch the file system, so symbolic
// links are not followed.
func (c *Config) LockReleaseFor(path string) (step LockRelease, ok bool) {
	path = filepath.Clean(path)
	longest := 0
	for _, s := range c.LockRelease {
		for _, p := range s.Paths {
			if len(p) > longest && (path == p || strings.HasPrefix(path, p+"/")) {
				step, longest = s, len(p)
			}
		}
	}
	return step, longest > 0
}

// Argv returns the step's command for one host, with the placeholders filled in.
func (s LockRelease) Argv(h Host) []string {
	var addresses, argv []string
	for _, a := range h.StorageAddrs() {
		addresses = append(addresses, a.String())
	}
	placeholders := map[string]string{"host": string(h.ID), "addresses": strings.Join(addresses, ",")}
	for _, arg := range s.Command {
		if arg == "{addresses}" {
			argv = append(argv, addresses...)
			continue
		}
		filled, _ := expandPlaceholders(arg, placeholders) // checked when the file was loaded
		argv = append(argv, filled)
	}
	return argv
}

// StorageAddrs returns the addresses from which the host reaches its storage:
// storage_addresses, or else its address.
func (h Host) StorageAddrs() []netip.Addr {
	if len(h.StorageAddresses) > 0 {
		return h.StorageAddresses
	}
	return []netip.Addr{h.Address}
}

func (c *Config) lockReleaseKey() field {
	const doc = "Steps that release a dead host's locks on shared storage, so that its VMs can open their disks elsewhere. The master runs every step after the host is confirmed off, and never before. NFS 4.1 and 4.2 usually need none. See docs/recipes/nfs.md."
	return list("lock_release", "list of steps", doc, maxLockReleases, func() ([]field, func()) {
		s := LockRelease{Timeout: 20 * time.Second}
		return s.keys(), func() { c.LockRelease = append(c.LockRelease, s) }
	})
}

func (s *LockRelease) keys() []field {
	return []field{
		requiredKey(name("name", &s.Name, "Name of the step, in incidents and notifications.")),
		requiredKey(paths("paths", &s.Paths, maxSharedPaths, "Mount points whose locks this step releases. VMs with disks below them start after the step has run.")),
		requiredKey(texts("command", &s.Command, 64, "Absolute path of the program, then its arguments. It runs as root on the master, without a shell, and must exit with 0 only when the locks are gone. {host} is the dead host's name. {addresses} is its storage addresses: one argument for each if it stands alone, otherwise joined by commas. Write a literal brace twice. The command may run more than once for one failure.")),
		texts("test_command", &s.TestCommand, 64, "A command that shows that the step would work. It must release nothing: every host runs it every five minutes, with the placeholders filled in for a running host. Without it the step still runs after a failure, but readiness, \"haven plan\" and \"haven doctor\" do not count on it."),
		duration("timeout", &s.Timeout, time.Second, 2*time.Minute, "How long one run may take before its process group is killed."),
	}
}

func (k *checker) lockRelease() {
	for i, s := range k.c.LockRelease {
		key := fmt.Sprintf("lock_release.%d", i)
		if s.Name != "" && slices.ContainsFunc(k.c.LockRelease[:i], func(o LockRelease) bool { return o.Name == s.Name }) {
			k.reject(fmt.Sprintf("%q is the name of another step", s.Name), "give each step a name of its own", key+".name")
		}
		if len(s.Paths) == 0 && k.isSet(key+".paths") {
			k.reject("is empty", "list the mount points whose locks the step releases", key+".paths")
		}
		if k.isSet(key + ".command") {
			k.lockReleaseCommand(key+".command", s.Command, true)
		}
		if len(s.TestCommand) == 0 {
			continue
		}
		k.lockReleaseCommand(key+".test_command", s.TestCommand, false)
		if slices.ContainsFunc(k.c.LockRelease, func(o LockRelease) bool { return slices.Equal(o.Command, s.TestCommand) }) {
			k.reject("is the command of a step, so it would release the locks of running hosts", "give a command that changes nothing, for example with --dry-run", key+".test_command")
		}
	}
	k.storageAddresses()
}

func (k *checker) lockReleaseCommand(key string, command []string, releases bool) {
	if len(command) == 0 {
		k.reject("is empty", "write the program and its arguments, as in [/usr/local/sbin/release-locks, \"{addresses}\"]", key)
		return
	}
	if !filepath.IsAbs(command[0]) || strings.ContainsAny(command[0], "{}") {
		k.reject("is not the absolute path of a program", "write the program's full path first, and each argument as an entry of its own; no shell is used", key+".0")
		return
	}
	namesHost := false
	for i, arg := range command {
		one, err := expandPlaceholders(arg, map[string]string{"host": "a", "addresses": "a"})
		if err != nil {
			k.reject("has an unknown placeholder", "use {host} or {addresses}; write a literal brace twice", fmt.Sprintf("%s.%d", key, i))
			return
		}
		other, _ := expandPlaceholders(arg, map[string]string{"host": "b", "addresses": "b"})
		namesHost = namesHost || one != other
	}
	if releases && !namesHost {
		k.reject("does not say which host is dead, so it could release the locks of running hosts", "add \"{addresses}\" or \"{host}\" to the arguments", key)
	}
}

// storageAddresses refuses a storage address that another host may use too. A
// server identifies clients by address, so a release would hit both hosts.
func (k *checker) storageAddresses() {
	owner := map[netip.Addr]haven.HostID{}
	for _, id := range k.c.HostIDs() {
		for _, a := range k.c.Hosts[id].Addresses() {
			owner[a] = id
		}
	}
	for _, id := range k.c.HostIDs() {
		for i, a := range k.c.Hosts[id].StorageAddresses {
			if other, used := owner[a]; used && other != id {
				k.reject(fmt.Sprintf("%s is also an address of host %s: releasing the locks of one would release those of the other", a, other),
					"list only addresses that this host alone uses to reach the storage", fmt.Sprintf("hosts.%s.storage_addresses.%d", id, i))
				continue
			}
			owner[a] = id
		}
	}
}
