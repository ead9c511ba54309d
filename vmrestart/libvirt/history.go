package libvirt

import (
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"time"

	lv "github.com/digitalocean/go-libvirt"

	"github.com/haven-ha/haven/internal/sys/atomicfile"
	"github.com/haven-ha/haven/vmrestart"
)

// history holds the XML of a VM's snapshots or checkpoints, by file name. The names sort parents
// before their children, which is the order in which libvirt must redefine them.
type history map[string]string

func (h history) add(name, xml string, current bool) {
	mark := "" // The mark precedes the name, which could itself end in ".current".
	if current {
		mark = ".current"
	}
	h[fmt.Sprintf("%06d%s-%s.xml", len(h)+1, mark, fileName(name))] = xml
}

func (h history) sum() string {
	var all []byte
	for _, name := range slices.Sorted(maps.Keys(h)) {
		all = append(all, name+"\x00"+h[name]+"\x00"...)
	}
	return DefinitionSHA(all)[:12]
}

// historyKinds are saved separately, because libvirt may delete one kind and then fail on the other.
var historyKinds = []struct {
	name string
	read func(*lv.Libvirt, lv.Domain) ([]vmrestart.HistoryEntry, error)
	drop lv.DomainUndefineFlagsValues // of metadata only: no disk is opened
}{
	{"snapshots", readSnapshots, lv.DomainUndefineSnapshotsMetadata},
	{"checkpoints", readCheckpoints, lv.DomainUndefineCheckpointsMetadata},
}

// backUpHistory saves a VM's snapshots and checkpoints in dir, and returns the undefine flags that
// delete their metadata. A kind of which nothing was saved gets no flag, so that libvirt refuses if
// one has appeared since.
func (c *Client) backUpHistory(l *lv.Libvirt, d lv.Domain, dir string) (drop lv.DomainUndefineFlagsValues, err error) {
	for _, kind := range historyKinds {
		h, err := kind.read(l, d)
		if err != nil {
			return 0, err
		}
		if len(h) == 0 {
			continue
		}
		if err := c.backUpEntries(d, dir, kind.name, h); err != nil {
			return 0, err
		}
		// Read again: libvirt has no lock that prevents changes while the files are written.
		if now, err := kind.read(l, d); err != nil {
			return 0, err
		} else if !slices.Equal(now, h) {
			return 0, fmt.Errorf("keep %s: they changed meanwhile", kind.name)
		}
		drop |= kind.drop
	}
	return drop, nil
}

// backUpEntries writes snapshots or checkpoints to a directory of their own in dir.
func (c *Client) backUpEntries(d lv.Domain, dir, kind string, entries []vmrestart.HistoryEntry) error {
	if len(entries) == 0 {
		return nil
	}
	h := history{}
	for _, e := range entries {
		h.add(e.Name, e.XML, e.Current)
	}
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return fmt.Errorf("keep %s: %w", kind, err)
	}
	// The name depends on the content, so a repeat reuses the directory and replaces no other.
	path := filepath.Join(dir, fmt.Sprintf("%s-%s-%s.%s", fileName(d.Name), VMIDOf(d.UUID), h.sum(), kind))
	fresh, err := h.keep(path)
	if err != nil {
		return fmt.Errorf("keep %s: %w", kind, err)
	}
	if fresh {
		c.opts.Log.Info("saved the metadata of a VM", "vm", d.Name, "uuid", VMIDOf(d.UUID), "of", kind, "kept_in", path)
	}
	return nil
}

func readSnapshots(l *lv.Libvirt, d lv.Domain) ([]vmrestart.HistoryEntry, error) {
	all, _, err := l.DomainListAllSnapshots(d, 1, uint32(lv.DomainSnapshotListTopological))
	if err != nil && !unsupported(err) {
		return nil, fmt.Errorf("list snapshots: %w", err)
	}
	var h []vmrestart.HistoryEntry
	for _, s := range all {
		xml, err := l.DomainSnapshotGetXMLDesc(s, uint32(lv.DomainSnapshotXMLSecure))
		if err != nil {
			return nil, fmt.Errorf("read snapshot %q: %w", s.Name, err)
		}
		current, err := l.DomainSnapshotIsCurrent(s, 0)
		if err != nil {
			return nil, fmt.Errorf("ask whether snapshot %q is current: %w", s.Name, err)
		}
		h = append(h, vmrestart.HistoryEntry{Name: s.Name, XML: xml, Current: current != 0})
	}
	return h, nil
}

// readCheckpoints marks none as current: libvirt neither reports nor accepts that mark.
func readCheckpoints(l *lv.Libvirt, d lv.Domain) ([]vmrestart.HistoryEntry, error) {
	all, _, err := l.DomainListAllCheckpoints(d, 1, uint32(lv.DomainCheckpointListTopological))
	if err != nil && !unsupported(err) {
		return nil, fmt.Errorf("list checkpoints: %w", err)
	}
	var h []vmrestart.HistoryEntry
	for _, p := range all {
		// Omit the sizes, which would need access to the disks.
		xml, err := l.DomainCheckpointGetXMLDesc(p, uint32(lv.DomainCheckpointXMLSecure))
		if err != nil {
			return nil, fmt.Errorf("read checkpoint %q: %w", p.Name, err)
		}
		h = append(h, vmrestart.HistoryEntry{Name: p.Name, XML: xml})
	}
	return h, nil
}

// unsupported reports whether libvirtd or its driver does not implement a call.
func unsupported(err error) bool {
	var le lv.Error
	return errors.Is(err, lv.ErrUnsupported) || (errors.As(err, &le) && lv.ErrorNumber(le.Code) == lv.ErrNoSupport)
}

// keep writes the history to a directory, which it creates atomically, and reports whether that is
// new. The files may hold secrets, so only their owner can read them.
func (h history) keep(path string) (fresh bool, err error) {
	dir := filepath.Dir(path)
	if _, err := os.Stat(path); err == nil {
		// Restore any deleted files, and update the time, which marks the latest directory.
		return false, errors.Join(h.write(path), os.Chtimes(path, time.Time{}, time.Now()), atomicfile.SyncDir(dir))
	}
	tmp, err := os.MkdirTemp(dir, ".history-*")
	if err != nil {
		return false, err
	}
	defer func() { _ = os.RemoveAll(tmp) }()
	if err := h.write(tmp); err != nil {
		return false, err
	}
	if err := os.Rename(tmp, path); err != nil {
		return false, err
	}
	return true, atomicfile.SyncDir(dir)
}

func (h history) write(dir string) error {
	for name, xml := range h {
		if err := keepFile(filepath.Join(dir, name), []byte(xml)); err != nil {
			return err
		}
	}
	return atomicfile.SyncDir(dir)
}
