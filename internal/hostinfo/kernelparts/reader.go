// Package kernelparts reads what the kernel knows about the health of its host: memory errors, the disks under
// the system's file systems, and the paths of bonds and multipath devices.
package kernelparts

import (
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/fencing"
)

// Reader remembers its earlier readings, because some faults show only as a change. It is not safe for concurrent use.
type Reader struct {
	// Root is the directory that holds sys, proc and dev.
	Root string
	// Dirs are the directories without which the host cannot work.
	Dirs []string
	// NVMeLog returns the SMART log of an NVMe device; see ReadNVMeLog.
	NVMeLog func(device string) ([]byte, error)

	controllers map[string]*memoryErrors // by name
	nvme        map[string]nvmeHealth    // by disk
	// The most paths that each bond, by name, and each multipath device, by UUID, has had.
	bondPaths, multipathPaths map[string]int
}

// Read returns the parts that the kernel shows. It can block in the driver of a failing device.
func (r *Reader) Read() []haven.Part {
	now := time.Now()
	return fencing.CleanParts(slices.Concat(r.memory(now), r.systemDisks(now), r.bonds(), r.multipath()))
}

func (r *Reader) path(elements ...string) string {
	return filepath.Join(r.Root, filepath.Join(elements...))
}

// text returns an attribute, or "" if it cannot be read: a device may vanish at any time.
func text(dir, attribute string) string {
	data, _ := os.ReadFile(filepath.Join(dir, attribute))
	return strings.TrimSpace(string(data))
}

func count(dir, attribute string) (int, bool) {
	n, err := strconv.Atoi(text(dir, attribute))
	return n, err == nil
}

// children returns the paths of the entries in a directory that match a pattern.
func children(dir, pattern string) (paths []string) {
	entries, _ := os.ReadDir(dir)
	for _, e := range entries {
		if matches, _ := filepath.Match(pattern, e.Name()); matches {
			paths = append(paths, filepath.Join(dir, e.Name()))
		}
	}
	return paths
}
