package libvirt

import (
	"time"

	lv "github.com/digitalocean/go-libvirt"
)

// monitorStuckAfter is how long QEMU may take for a command before other calls stop waiting behind it.
const monitorStuckAfter = time.Second

// monitorState is what libvirt is doing with a domain's QEMU.
type monitorState struct {
	control lv.DomainControlState
	// elapsed is how long that has taken. It is valid unless control is DomainControlOk.
	elapsed time.Duration
}

// readMonitorState does not call QEMU, and waits for no job.
func readMonitorState(l *lv.Libvirt, d lv.Domain) (monitorState, error) {
	control, _, millis, err := l.DomainGetControlInfo(d, 0)
	return monitorState{control: lv.DomainControlState(control), elapsed: time.Duration(millis) * time.Millisecond}, err
}

// unansweredFor reports whether a command has been waiting for QEMU for longer than limit. It is false during a
// migration, save, dump, snapshot or backup, for which libvirt reports the job instead.
func (m monitorState) unansweredFor(limit time.Duration) bool {
	return m.control == lv.DomainControlOccupied && m.elapsed > limit
}

// monitorStuck reports whether a call that needs the domain's job lock would wait for it in vain, which takes 30 s.
// After an error it returns false, and leaves it to that call to fail.
func monitorStuck(l *lv.Libvirt, d lv.Domain) bool {
	if d.ID == -1 {
		return false
	}
	state, err := readMonitorState(l, d)
	return err == nil && state.unansweredFor(monitorStuckAfter)
}

// xmlNeedsJobSince is the first version of libvirt that takes a domain's job lock to format its definitions.
const xmlNeedsJobSince = 11_000_000

// readDomainXML reads a definition of a domain that may be active. It does not wait behind a call to a hung QEMU, but
// fails with libvirt's code ErrResourceBusy.
func readDomainXML(l *lv.Libvirt, d lv.Domain, flags lv.DomainXMLFlags) (string, error) {
	if monitorStuck(l, d) {
		version, err := l.ConnectGetLibVersion()
		if err != nil {
			return "", err
		}
		if version >= xmlNeedsJobSince {
			return "", lv.Error{Code: uint32(lv.ErrResourceBusy), Message: "its QEMU process does not answer"}
		}
	}
	return l.DomainGetXMLDesc(d, flags)
}
