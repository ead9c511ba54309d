package libvirt

import (
	"encoding/base64"
	"fmt"
	"slices"
	"strings"

	"github.com/haven-ha/haven/vmrestart/libvirt/internal/domxml"
)

// A running VM can differ from its persistent definition, for example by a hot-plugged disk.
// Haven then records both in one text: the XML to boot, followed by an XML comment that holds
// the persistent definition in base64. libvirt drops the comment, so an older agent or
// "virsh define" can use the record as it is, and no outdated comment comes back in a later record.
const (
	persistentPrefix = "<!-- haven:persistent "
	persistentSuffix = " -->\n"
)

// maxPersistent keeps a record with both definitions below the ledger's limit of 1 MiB.
const maxPersistent = 256 << 10

// WithPersistent appends stored, the persistent definition, as a comment to xml, the definition
// to boot. It returns xml unchanged if a start would store the same definition without the
// comment, or if stored is too large or cannot be parsed.
func WithPersistent(xml, stored []byte) []byte {
	if len(stored) > maxPersistent {
		return xml
	}
	if kept, err := withCurrentImages(string(stored), string(xml)); err != nil || kept == string(xml) {
		return xml
	}
	return slices.Concat(xml, []byte(persistentComment(stored)))
}

func persistentComment(stored []byte) string {
	return persistentPrefix + base64.StdEncoding.EncodeToString(stored) + persistentSuffix
}

// cutPersistent returns the definition to boot, and the one in its comment, or "" if it has none.
func cutPersistent(record string) (boot, stored string, err error) {
	boot, encoded, found := strings.CutLast(record, persistentPrefix)
	if !found || !strings.HasSuffix(record, persistentSuffix) {
		return record, "", nil
	}
	decoded, err := base64.StdEncoding.DecodeString(strings.TrimSuffix(encoded, persistentSuffix))
	return boot, string(decoded), err
}

// Persistent returns the persistent definition that a start from xml leaves in libvirt.
func Persistent(xml []byte) ([]byte, error) {
	_, persistent, err := splitDefinition(string(xml))
	return []byte(persistent), err
}

// splitDefinition returns the definition that a start boots, and the one that it stores.
func splitDefinition(xml string) (boot, persistent string, err error) {
	boot, stored, err := cutPersistent(xml)
	if boot == xml {
		return xml, xml, nil
	}
	if err == nil {
		persistent, err = withCurrentImages(stored, boot)
	}
	if err != nil {
		return "", "", fmt.Errorf("read the recorded persistent definition: %w", err)
	}
	return boot, persistent, nil
}

// withCurrentImages returns the stored definition without the writable images that the VM has switched
// away from, so that no later start uses them (P10). Disks that were only attached or only detached
// stay as stored. If there are both, one may be the successor of another, so all follow the VM.
func withCurrentImages(stored, boot string) (string, error) {
	if stored == boot {
		return stored, nil
	}
	m, err := newLiveMerge(stored, boot)
	if err != nil || m.storedDevices == nil {
		return stored, err
	}
	before, now := writableSlots(m.storedDevices), writableSlots(m.liveDevices)
	inBoth := func(s diskSlot) bool { return slices.Contains(before, s) && slices.Contains(now, s) }
	inOne := func(s diskSlot) bool { return !inBoth(s) }
	if !slices.ContainsFunc(before, inOne) || !slices.ContainsFunc(now, inOne) {
		m.mergeLiveDisks(func(disk *domxml.Node) bool { return inBoth(slotOf(disk)) })
		return m.stored.Result(), nil
	}
	all := slices.Concat(before, now)
	attached := m.mergeLiveDisks(func(disk *domxml.Node) bool {
		return slices.ContainsFunc(all, func(s diskSlot) bool { return s.target == domxml.TargetOf(disk) })
	})
	controllers := slices.DeleteFunc(hotPlugged(m.storedDevices, m.liveDevices), func(n *domxml.Node) bool { return n.Name != "controller" })
	m.add(append(attached, controllers...))
	return m.stored.Result(), nil
}

// writableSlots lists the disks that keep what the guest writes.
func writableSlots(devices *domxml.Node) (slots []diskSlot) {
	for _, disk := range devices.All("disk") {
		if keepsWrites(disk) {
			slots = append(slots, slotOf(disk))
		}
	}
	return slots
}
