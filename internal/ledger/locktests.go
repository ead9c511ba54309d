package ledger

import (
	"cmp"
	"slices"

	"github.com/haven-ha/haven"
)

// maxLockTestsBytes limits the texts in one host's results.
const maxLockTestsBytes = 48 << 10

// LockTests are a host's latest tests of lock release, by which Haven makes the storage drop a dead
// host's locks. The results are in the ledger because they are needed after the host has died,
// perhaps together with the master.
type LockTests struct {
	// Boot is the one in which the tests ran.
	Boot haven.BootID `json:"boot"`
	// Owners are all client identities that the host may be using, on any NFS server.
	Owners []string `json:"owners,omitempty"`
	// Mounts are its NFS mounts that hold disks of protected VMs.
	Mounts []NFSMount `json:"mounts,omitempty"`
	Steps  []StepTest `json:"steps,omitempty"`
	// OtherDirs are directories of disks that are not below an NFS mount point. If a link leads from one of them to
	// NFS, that mount is in Mounts.
	OtherDirs []string `json:"other_dirs,omitempty" level:"7"`
	// Unsafe are the NFS servers that failed this host's safety test, in this boot or an earlier one.
	Unsafe []UnsafeServer `json:"unsafe,omitempty" level:"5"`
}

// UnsafeServer is an NFS server that gave an unexpected answer. No host calls it again (P11).
type UnsafeServer struct {
	Server string `json:"server"`
	Why    string `json:"why"`
}

// UnsafeServers returns the NFS servers that any host other than except has found unsafe.
func (s *State) UnsafeServers(except haven.HostID) (all []UnsafeServer) {
	for id, h := range s.Hosts {
		if id != except {
			all = append(all, h.LockTests.Unsafe...)
		}
	}
	slices.SortFunc(all, func(a, b UnsafeServer) int { return cmp.Or(cmp.Compare(a.Server, b.Server), cmp.Compare(a.Why, b.Why)) })
	return slices.Compact(all)
}

// WhyUnsafe returns why a server is in the list, or "" if it is not.
func WhyUnsafe(list []UnsafeServer, server string) string {
	for _, u := range list {
		if u.Server == server {
			return cmp.Or(u.Why, "the server is listed as unsafe")
		}
	}
	return ""
}

// NFSMount is the client behind one NFS mount.
type NFSMount struct {
	Point string `json:"point"`
	// Server is an address and port, and Address the host's own address towards it.
	Server  string `json:"server,omitempty"`
	Address string `json:"address,omitempty"`
	Minor   uint32 `json:"minor,omitempty"`
	// Owner is the identity that the server has confirmed in this boot, if any.
	Owner string `json:"owner,omitempty"`
	// Problem says why the latest test did not pass.
	Problem string `json:"problem,omitempty"`
}

// StepTest is the result of testing one lock_release step.
type StepTest struct {
	Name    string `json:"name"`
	Passed  bool   `json:"passed,omitempty"` // its test command ran and succeeded
	Problem string `json:"problem,omitempty"`
}

// Equal reports whether two results are the same. Empty results are the same in any boot.
func (t LockTests) Equal(o LockTests) bool {
	sameMounts := slices.Equal(t.Owners, o.Owners) && slices.Equal(t.Mounts, o.Mounts) && slices.Equal(t.OtherDirs, o.OtherDirs)
	sameTests := slices.Equal(t.Steps, o.Steps) && slices.Equal(t.Unsafe, o.Unsafe)
	sameBoot := t.Boot == o.Boot || t.size() == 0
	return sameMounts && sameTests && sameBoot
}

func (t LockTests) size() (n int) {
	for _, text := range slices.Concat(t.Owners, t.OtherDirs) {
		n += 1 + len(text)
	}
	for _, m := range t.Mounts {
		n += 1 + len(m.Point) + len(m.Server) + len(m.Address) + len(m.Owner) + len(m.Problem)
	}
	for _, s := range t.Steps {
		n += 1 + len(s.Name) + len(s.Problem)
	}
	for _, u := range t.Unsafe {
		n += 1 + len(u.Server) + len(u.Why)
	}
	return n
}

// CurrentLockTests returns the results from the host's registered boot. The host may be nil.
func (h *Host) CurrentLockTests() LockTests {
	if h == nil || h.LockTests.Boot != h.Boot {
		return LockTests{}
	}
	return h.LockTests
}

// SetLockTests replaces a host's results.
type SetLockTests struct {
	Host  haven.HostID `json:"host"`
	Tests LockTests    `json:"tests"`
}

func (SetLockTests) kind() string { return "set-lock-tests" }
func (SetLockTests) since() int   { return lockTestsLevel }

func (c SetLockTests) apply(s *State, at Position) error {
	if err := s.checkCurrentBoot(c.Host, c.Tests.Boot); err != nil {
		return err
	}
	if size := c.Tests.size(); size > maxLockTestsBytes {
		return reject("the lock tests of host %s take %d bytes, at most %d are kept", c.Host, size, maxLockTestsBytes)
	}
	if h := s.Hosts[c.Host]; !h.LockTests.Equal(c.Tests) {
		h.LockTests, h.LockTestsIndex = c.Tests, at.Index
	}
	return nil
}
