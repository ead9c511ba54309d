package libvirt

import (
	"strings"

	"github.com/haven-ha/haven/vmrestart/libvirt/internal/domxml"
)

// consoleClosed is the comment with which Export marks a console that had a password.
const consoleClosed = "<!-- Haven left out a console password, and closed that console's port. -->"

// Export turns a recorded definition into one for "virsh define": the persistent one if that has the
// VM's current disks. It leaves out what libvirt treats as secret.
func Export(record []byte) ([]byte, error) {
	xml, persistent, err := splitDefinition(string(record))
	if err != nil {
		return nil, err
	}
	current, err := Drives([]byte(xml))
	if err != nil {
		return nil, err
	}
	if stored, err := Drives([]byte(persistent)); err == nil && DiskSum(stored) == DiskSum(current) {
		xml = persistent
	}
	xml, err = stripSecrets(xml)
	return []byte(xml), err
}

// WithoutSecrets returns a recorded definition without what libvirt treats as secret, and otherwise unchanged. A console
// that had a password gets no port. It returns nothing of a record that may hold a secret and cannot be parsed.
func WithoutSecrets(record []byte) []byte {
	boot, stored, err := cutPersistent(string(record))
	if err == nil {
		boot, err = stripSecrets(boot)
	}
	if err == nil {
		stored, err = stripSecrets(stored)
	}
	switch {
	case err != nil:
		return nil
	case stored == "":
		return []byte(boot)
	}
	return []byte(boot + persistentComment([]byte(stored)))
}

func stripSecrets(xml string) (string, error) {
	if !strings.Contains(xml, "passwd") && !strings.Contains(xml, "cookies") {
		return xml, nil
	}
	s, err := domxml.NewSplicer(xml)
	if err != nil {
		return "", err
	}
	removeSecrets(s, s.Root)
	return s.Result(), nil
}

func removeSecrets(s *domxml.Splicer, parent *domxml.Node) {
	for _, n := range parent.Elements() {
		switch {
		case n.Name == "cookies":
			s.Replace(n, "<!-- Haven left out this disk's cookies. -->")
		case n.Name == "graphics" && n.Attr("passwd") != "":
			s.Replace(n, consoleClosed+closedConsole(s, n))
		default:
			removeSecrets(s, n)
		}
	}
}

// closedConsole returns a console that is reachable only through libvirt, or "" if its type has no such mode.
func closedConsole(s *domxml.Splicer, g *domxml.Node) string {
	kind, gl := g.Attr("type"), ""
	if kind != "vnc" && kind != "spice" {
		return ""
	}
	if n := g.Child("gl"); n != nil { // A video device with 3D needs it.
		gl = s.Element(n)
	}
	return "<graphics type='" + kind + "'><listen type='none'/>" + gl + "</graphics>"
}
