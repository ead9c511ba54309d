package nfsgate

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"

	"github.com/cilium/ebpf"
	"github.com/cilium/ebpf/link"
	"golang.org/x/sys/unix"
)

// hook is a list of programs in the kernel: the egress of a cgroup, or the tcx ingress of a device.
type hook struct {
	target int
	kind   ebpf.AttachType
	flags  uint32
	anchor link.Anchor
}

// onCgroup calls use with the egress hook of a cgroup.
func onCgroup(path string, use func(hook) error) error {
	dir, err := os.Open(path)
	if err != nil {
		return err
	}
	defer func() { _ = dir.Close() }()
	// With this flag, no program on a child cgroup can override the filter.
	return use(hook{target: int(dir.Fd()), kind: ebpf.AttachCGroupInetEgress, flags: unix.BPF_F_ALLOW_MULTI})
}

func (h hook) programs() ([]link.AttachedProgram, error) {
	result, err := link.QueryPrograms(link.QueryOptions{Target: h.target, Attach: h.kind})
	if err != nil {
		return nil, err
	}
	return result.Programs, nil
}

// ensure attaches p unless it is attached. It then detaches the filters of earlier processes, so there is no gap.
func (h hook) ensure(p *program) error {
	attached, err := h.programs()
	if err != nil {
		return err
	}
	if slices.ContainsFunc(attached, func(a link.AttachedProgram) bool { return a.ID == p.id }) {
		return nil
	}
	err = link.RawAttachProgram(link.RawAttachProgramOptions{Target: h.target, Program: p.Program, Attach: h.kind, Flags: h.flags, Anchor: h.anchor})
	if err != nil {
		return err
	}
	return h.detachExcept(p.id)
}

// detachExcept detaches Haven's programs, except the one with the ID keep.
func (h hook) detachExcept(keep ebpf.ProgramID) error {
	return h.eachFilter(func(p *ebpf.Program, info *ebpf.ProgramInfo) error {
		if id, _ := info.ID(); id == keep {
			return nil
		}
		return link.RawDetachProgram(link.RawDetachProgramOptions{Target: h.target, Program: p, Attach: h.kind})
	})
}

// eachFilter calls visit for each of Haven's programs on the hook.
func (h hook) eachFilter(visit func(*ebpf.Program, *ebpf.ProgramInfo) error) error {
	attached, err := h.programs()
	if err != nil {
		return err
	}
	for _, a := range attached {
		p, err := ebpf.NewProgramFromID(a.ID)
		if errors.Is(err, fs.ErrNotExist) {
			continue // Its owner has just detached it.
		} else if err != nil {
			return err
		}
		info, err := p.Info()
		if err == nil && info.Name == objectName {
			err = visit(p, info)
		}
		_ = p.Close()
		if err != nil {
			return err
		}
	}
	return nil
}

// attachedMap returns the map of the filter on a cgroup, or nil if this process can see no filter there.
func attachedMap(cgroup string) (*ebpf.Map, error) {
	var maps []ebpf.MapID
	err := onCgroup(cgroup, func(h hook) error {
		if _, err := h.programs(); cannotHaveFilter(err) {
			return nil
		}
		return h.eachFilter(func(_ *ebpf.Program, info *ebpf.ProgramInfo) error {
			maps, _ = info.MapIDs()
			return nil
		})
	})
	switch {
	case err != nil && !invisible(err):
		return nil, fmt.Errorf("look for the filter on the cgroup %s: %w", cgroup, err)
	case len(maps) == 0:
		return nil, nil
	}
	m, err := ebpf.NewMapFromID(maps[0])
	if err != nil {
		return nil, fmt.Errorf("open the map of the filter on the cgroup %s: %w", cgroup, err)
	}
	return m, nil
}

// cannotHaveFilter reports whether a query failed because the kernel has no eBPF for cgroups, or the directory is
// not a cgroup v2.
func cannotHaveFilter(err error) bool {
	causes := []error{ebpf.ErrNotSupported, unix.ENOSYS, unix.EINVAL, unix.EBADF}
	return slices.ContainsFunc(causes, func(cause error) bool { return errors.Is(err, cause) })
}
