package system

import (
	"errors"
	"fmt"
	"io/fs"
	"path"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"sync"

	"github.com/haven-ha/haven/internal/agent/operator/diagnose"
	"github.com/haven-ha/haven/internal/daemon/lease"
	"github.com/haven-ha/haven/internal/sys/mountinfo"
)

const clockSourceFile = "sys/devices/system/clocksource/clocksource0/current_clocksource"

// leaseMachine checks whether this machine can have a storage lease. It reads only /proc and /sys.
type leaseMachine struct {
	root    fs.FS
	dataDir string // without symbolic links
	virtual func() bool
	// withoutPNFS are the NFS mounts at the last check that found no pNFS. The statistics are costly to read.
	withoutPNFS []mountinfo.Mount
}

func newLeaseMachine(root fs.FS, dataDir string) *leaseMachine {
	return &leaseMachine{root: root, dataDir: dataDir, virtual: sync.OnceValue(diagnose.MountsOnly(root).IsVirtual)}
}

// check returns the ports that NFS uses, or why this host cannot have a lease.
func (m *leaseMachine) check() ([]uint16, error) {
	if m.virtual() {
		return nil, errors.New("it is a virtual machine, whose clock can stop while it is paused")
	}
	if err := m.checkClock(); err != nil {
		return nil, err
	}
	mounts, err := readMounts(m.root)
	if err != nil {
		return nil, fmt.Errorf("its mount table cannot be read: %w", err)
	}
	if err := m.checkFileSystems(mounts); err != nil {
		return nil, err
	}
	nfs := slices.DeleteFunc(mounts, func(mount mountinfo.Mount) bool { return !isNFSMount(mount) })
	if err := m.checkLayouts(nfs); err != nil {
		return nil, err
	}
	return m.nfsPorts(nfs)
}

// fingerprint changes when the clock source does, or an NFS file system is mounted. It takes no lock that a slow check
// may be waiting for, and is safe for concurrent use.
func (m *leaseMachine) fingerprint() string {
	clock, _ := fs.ReadFile(m.root, clockSourceFile)           // An error changes the result too.
	volumes, _ := fs.ReadFile(m.root, "proc/fs/nfsfs/volumes") // It exists once the NFS module is loaded.
	return string(clock) + string(volumes)
}

// checkClock runs at every check, because the kernel replaces a TSC that turns out to be unstable.
func (m *leaseMachine) checkClock() error {
	text, err := fs.ReadFile(m.root, clockSourceFile)
	if err != nil {
		return fmt.Errorf("its clock source cannot be read: %w", err)
	}
	if source := strings.TrimSpace(string(text)); source != "tsc" && source != "arch_sys_counter" {
		return fmt.Errorf("its clock source is %s, and only tsc and arch_sys_counter keep counting while the kernel is frozen", source)
	}
	return nil
}

func (m *leaseMachine) checkFileSystems(mounts []mountinfo.Mount) error {
	cgroup, pinDir := cgroupMount(mounts), path.Dir(lease.PinFile)
	switch {
	case isNFSMount(mountHolding(mounts, "/")):
		return errors.New("its root file system is on NFS")
	case isNFSMount(mountHolding(mounts, m.dataDir)):
		return fmt.Errorf("its data directory %s is on NFS", m.dataDir)
	case cgroup == "":
		return errors.New("it has no cgroup v2 file system")
	case mountHolding(mounts, pinDir).Type != "bpf":
		return fmt.Errorf("it has no BPF file system at %s", pinDir)
	}
	// Every cgroup but the real root has this file. The kernel's own NFS sockets belong to the real root.
	if _, err := fs.Stat(m.root, path.Join(cgroup[1:], "cgroup.type")); err == nil {
		return errors.New("its agent runs in a container, and cannot reach the root cgroup")
	}
	return nil
}

// checkLayouts refuses pNFS. A client with a layout writes to other servers or to disks, outside its session.
func (m *leaseMachine) checkLayouts(nfs []mountinfo.Mount) error {
	if len(nfs) == 0 || reflect.DeepEqual(nfs, m.withoutPNFS) {
		return nil
	}
	stats, err := fs.ReadFile(m.root, "proc/self/mountstats")
	if err != nil {
		return fmt.Errorf("the statistics of its NFS mounts cannot be read: %w", err)
	}
	var point string
	for line := range strings.Lines(string(stats)) {
		line = strings.TrimSpace(line)
		if _, rest, ok := strings.Cut(line, " mounted on "); ok {
			point, _, _ = strings.Cut(rest, " ")
		}
		_, layout, ok := strings.Cut(line, ",pnfs=")
		if ok && !strings.HasPrefix(layout, "not configured") {
			return fmt.Errorf("its NFS mount %s uses pNFS, whose writes can bypass the NFS gate", mountinfo.Unescape(point))
		}
	}
	m.withoutPNFS = nfs
	return nil
}

// nfsPorts returns the ports in the options of the mounts, and those in the kernel's list of NFS servers. That list
// also covers mounts in other mount namespaces, and those that were unmounted lazily.
func (m *leaseMachine) nfsPorts(nfs []mountinfo.Mount) ([]uint16, error) {
	var ports []uint16
	add := func(text string, base int) {
		if port, err := strconv.ParseUint(text, base, 16); err == nil && port != 0 {
			ports = append(ports, uint16(port))
		}
	}
	for _, mount := range nfs {
		for _, option := range mount.Options {
			if port, ok := strings.CutPrefix(option, "port="); ok {
				add(port, 10)
			}
		}
	}
	servers, err := fs.ReadFile(m.root, "proc/fs/nfsfs/servers")
	if err != nil && !errors.Is(err, fs.ErrNotExist) { // It exists once the NFS module is loaded.
		return nil, fmt.Errorf("its list of NFS servers cannot be read: %w", err)
	}
	for line := range strings.Lines(string(servers)) {
		if fields := strings.Fields(line); len(fields) > 2 { // NV SERVER PORT USE HOSTNAME
			add(fields[2], 16)
		}
	}
	slices.Sort(ports)
	return slices.Compact(ports), nil
}

func readMounts(root fs.FS) ([]mountinfo.Mount, error) {
	table, err := fs.ReadFile(root, "proc/self/mountinfo")
	return mountinfo.Parse(string(table)), err
}

func isNFSMount(mount mountinfo.Mount) bool { return mount.Type == "nfs" || mount.Type == "nfs4" }

// cgroupMount returns where the top of the cgroup v2 hierarchy is mounted, or "".
func cgroupMount(mounts []mountinfo.Mount) string {
	for _, mount := range mounts {
		if mount.Type == "cgroup2" && mount.Root == "/" {
			return mount.Point
		}
	}
	return ""
}

// mountHolding returns the mount that holds a directory. Of several at the same point, the last one is on top.
func mountHolding(mounts []mountinfo.Mount, dir string) (holding mountinfo.Mount) {
	for _, mount := range mounts {
		inside := strings.HasPrefix(dir+"/", strings.TrimSuffix(mount.Point, "/")+"/")
		if inside && len(mount.Point) >= len(holding.Point) {
			holding = mount
		}
	}
	return holding
}
