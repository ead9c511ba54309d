package power

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/sys/sleep"
)

// An operator can ask Haven to trust a distrusted BMC again, with "haven host trust-bmc". The request takes
// effect only while the host reports to the master and its devices read "on". Otherwise a device that still
// wrongly reports "off" would at once prove a silent, running host dead (P2).

const (
	// maxOnReadingAge is how recent an "on" reading must be for a pending request to take effect.
	maxOnReadingAge = 10 * time.Second
	// reportPoll is how often Verify looks for the host's next report.
	reportPoll = 100 * time.Millisecond
)

var errNoReport = errors.New("the host does not report")

// Verify reads a host's devices, and returns why an operator's trust in them cannot take effect now.
func (pw *Devices) Verify(ctx context.Context, host haven.HostID) error {
	begun := time.Now()
	if !pw.reportsSince(host, time.Time{}) {
		return errNoReport
	}
	pw.ReadDevices(ctx, host)
	ctx, cancel := context.WithTimeout(ctx, pw.d.Hosts.ConnectedTimeout())
	defer cancel()
	for {
		if err := pw.verifiedSince(host, begun); !errors.Is(err, errNoReport) || !sleep.For(ctx, reportPoll) {
			return err
		}
	}
}

// TrustRequest returns the record of an operator's trust in a host's present devices.
func (pw *Devices) TrustRequest(host haven.HostID, by string) ledger.TrustRequest {
	_, guid := pw.firstDevice(host)
	return ledger.TrustRequest{By: by, GUID: string(guid)}
}

// CanApplyTrustRequest reports whether an operator's earlier trust can take effect now.
func (pw *Devices) CanApplyTrustRequest(host haven.HostID, r ledger.TrustRequest) bool {
	if r.By == "" || (r.GUID != "" && r != pw.TrustRequest(host, r.By)) {
		return false
	}
	return pw.verifiedSince(host, time.Now().Add(-maxOnReadingAge)) == nil
}

// verifiedSince returns nil if a device of each fencing level has reported "on" since the given time, and
// the host has sent a report after that. One device per level is enough, because a level proves nothing
// until all of its devices report "off".
func (pw *Devices) verifiedSince(host haven.HostID, since time.Time) error {
	read := since
	for _, level := range pw.Levels(host) {
		level = slices.DeleteFunc(slices.Clone(level), func(d Device) bool { return !d.reportsPower() })
		on := false
		for _, d := range level {
			if r := pw.Readings.lastReading(host, d.Key); r.State == haven.PowerOn && !r.Finish.Before(since) {
				on, read = true, latest(read, r.Finish)
			}
		}
		if !on && len(level) > 0 {
			return fmt.Errorf(`its device %s does not read "on"`, level[0].Name)
		}
	}
	if !pw.reportsSince(host, read) {
		return errNoReport
	}
	return nil
}

func (pw *Devices) reportsSince(host haven.HostID, since time.Time) bool {
	rep := pw.d.Evidence.ReportOf(host)
	return rep != nil && rep.At.After(since) && time.Since(rep.At) <= pw.d.Hosts.ConnectedTimeout()
}
