package recovery

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/plain/natural"
)

// diskAlertPause is how long after a notification further VMs of the same host wait for the next one.
// It is also how long a host must be without faults before the alert ends, so that a disk that fails
// on and off causes one notification.
const diskAlertPause = 5 * time.Minute

// diskAlerter notifies once of each VM whose disk requests keep failing. One cause often hits all VMs
// of a host, so they share a notification.
type diskAlerter struct {
	*stepContext
	open map[haven.HostID]*diskAlert
}

// diskAlert is what has been reported about one host.
type diskAlert struct {
	about  string // of the last notice
	sentAt time.Time
	// lastFailing has the VMs that were reported, and when each was last seen failing.
	lastFailing map[haven.VMID]time.Time
}

func (da *diskAlerter) step(s *ledger.State) {
	maps.DeleteFunc(da.open, func(id haven.HostID, _ *diskAlert) bool { return s.Hosts[id] == nil })
	for _, host := range da.hostIDs {
		view := da.in.Hosts[host]
		if !view.Connected {
			continue
		}
		failing := failingOn(s, host, &view, view.DiskFaults)
		alert := da.open[host]
		switch {
		case alert == nil && len(failing) == 0:
		case alert == nil:
			da.open[host] = &diskAlert{lastFailing: map[haven.VMID]time.Time{}}
			da.raise(host, failing)
		default:
			da.follow(host, failing)
		}
	}
}

// follow reports further VMs of a host with an open alert, or ends the alert.
func (da *diskAlerter) follow(host haven.HostID, failing []FailingVM) {
	alert, unreported := da.open[host], false
	for _, vm := range failing {
		if _, reported := alert.lastFailing[vm.VM]; reported {
			alert.lastFailing[vm.VM] = da.now
		} else {
			unreported = true
		}
	}
	maps.DeleteFunc(alert.lastFailing, func(_ haven.VMID, at time.Time) bool { return da.now.Sub(at) >= diskAlertPause })
	switch {
	case unreported && da.now.Sub(alert.sentAt) >= diskAlertPause:
		da.raise(host, failing)
	case len(alert.lastFailing) == 0:
		delete(da.open, host)
		da.notice(Notice{
			Kind: "vm-disk-errors-over", Host: host, DedupKey: alert.about,
			Text: fmt.Sprintf("The disk errors of the VMs on %s have ended. The guests that had them may have lost writes.", host),
		})
	}
}

func (da *diskAlerter) raise(host haven.HostID, failing []FailingVM) {
	alert := da.open[host]
	var names []string
	for _, vm := range failing {
		names = append(names, vm.Name)
		alert.lastFailing[vm.VM] = da.now
	}
	slices.SortFunc(names, natural.Compare)
	// The next master derives the same ID from the host's report, and so does not notify again.
	newest := slices.MaxFunc(failing, func(a, b FailingVM) int { return a.Since.Compare(b.Since) })
	alert.about, alert.sentAt = fmt.Sprint(newest.Since.Unix()), da.now
	problem := fmt.Sprintf("%s on %s is not healthy: %s.", newest.Name, host, newest.Problem)
	if len(failing) > 1 {
		problem = fmt.Sprintf("%d VMs on %s get disk I/O errors: %s.", len(failing), host, SomeNames(names))
	}
	da.notice(Notice{
		Kind: "vm-disk-errors", Alarm: true, Host: host, DedupKey: alert.about,
		Text:   problem + " Haven stops no VM because of this.",
		Advice: fmt.Sprintf("On %s, %s. For details, run: haven status", host, DiskFaultAdvice),
	})
}
