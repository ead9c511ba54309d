package diagnose

import (
	"cmp"
	"path"
	"regexp"
	"strings"
)

var onShutdownAssignment = regexp.MustCompile(`(?m)^[ \t]*(?:export[ \t]+)?ON_SHUTDOWN=["']?(\w*)`)

// onShutdown returns what libvirt-guests does with VMs at shutdown: "shutdown" or "suspend". The
// default is in its script, and differs between distributions.
func (m *Machine) onShutdown() string {
	script := cmp.Or(m.readText("usr/libexec/libvirt-guests.sh"), m.readText("usr/lib/libvirt/libvirt-guests.sh"), m.readText("usr/lib64/libvirt/libvirt-guests.sh"))
	var action string
	if first := onShutdownAssignment.FindStringSubmatch(script); first != nil { // A later one serves the script's "shutdown" command.
		action = first[1]
	}
	for _, file := range []string{"sysconfig/libvirt-guests", "conf.d/libvirt-guests", "default/libvirt-guests"} {
		if script != "" && !strings.Contains(script, file) && !strings.Contains(script, "/etc/"+path.Dir(file)) {
			continue // The script does not read it.
		}
		for _, match := range onShutdownAssignment.FindAllStringSubmatch(m.readText("etc/"+file), -1) {
			action = match[1]
		}
	}
	if action != "shutdown" { // The script treats all other values alike.
		return "suspend"
	}
	return action
}
