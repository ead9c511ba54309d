package client

import (
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/haven-ha/haven"
)

// PathDowntime is where the outages of VMs are read.
const PathDowntime = "/v1/downtime"

// Downtime is the recorded outages of VMs.
type Downtime struct {
	// Note says what the history does not cover.
	Note string `json:"note"`
	// Since is the start of the period that was asked for, or zero for the whole record.
	Since time.Time `json:"since,omitzero"`
	// VMs are sorted by name. Without Since, they are only those that had an outage.
	VMs []VMDowntime `json:"vms"`
}

// VMDowntime is the history of one VM.
type VMDowntime struct {
	VM   haven.VMID `json:"vm"`
	Name string     `json:"name"`
	// Total adds up the longer length of each outage, as far as it lies in the period.
	Total     Millis   `json:"total_ms"`
	TotalText string   `json:"total_text,omitempty"`
	AtLeast   bool     `json:"at_least,omitempty"` // Total is a lower bound
	Down      bool     `json:"down,omitempty"`     // now, or presumed so
	Outages   []Outage `json:"outages"`            // newest first
	// Availability is the percentage of the recorded part of the period that is not in Total, rounded down. It is set
	// only for a protected VM, and if a period was asked for.
	Availability *float64 `json:"availability_percent,omitempty"`
	// Incomplete says what the record lacks for the period.
	Incomplete string `json:"incomplete,omitempty"`
}

// Outage is one period in which a VM did not run. It began between From and DownBy.
type Outage struct {
	// From is when the VM was last known to run. If AtLeast is set, that is unknown, and From equals DownBy.
	From time.Time `json:"from"`
	// DownBy is when the VM was first known to be down.
	DownBy time.Time `json:"down_by,omitzero"`
	Until  time.Time `json:"until,omitzero"` // zero while it lasts
	// Duration counts from From. DurationText is a range if DownBy is much later.
	Duration     Millis `json:"duration_ms"`
	DurationText string `json:"duration_text,omitempty"`
	AtLeast      bool   `json:"at_least,omitempty"`
	// Presumed is set while the VM's host is silent, and the ledger has not yet recorded that the VM is down.
	Presumed bool `json:"presumed,omitempty"`
	// NoMaster is set if the cluster had no quorum for a part of the outage.
	NoMaster bool             `json:"no_master,omitempty"`
	Host     haven.HostID     `json:"host"`
	To       haven.HostID     `json:"to,omitempty"` // where it ran again
	Incident haven.IncidentID `json:"incident,omitempty"`
	// Cause is host-failed, host-rebooted, vm-stopped, remediation or maintenance.
	Cause string `json:"cause"`
	Text  string `json:"text"`
}

// maxPeriodDays limits the length of a period.
const maxPeriodDays = 36500

// ParseSince returns the start of a period that ends now. text is its length, such as 90d or 12h, or its first day in UTC.
func ParseSince(text string, now time.Time) (time.Time, error) {
	since, ok := periodStart(text, now)
	if !ok {
		return time.Time{}, fmt.Errorf("%.30q is not a period: give days or hours, such as 90d or 12h, or a date, such as 2026-10-01", text)
	}
	if !since.Before(now) || now.Sub(since) > maxPeriodDays*24*time.Hour {
		return time.Time{}, fmt.Errorf("the period %.30q must begin in the past, and at most %d days ago", text, maxPeriodDays)
	}
	return since, nil
}

func periodStart(text string, now time.Time) (since time.Time, ok bool) {
	if number, inDays := strings.CutSuffix(text, "d"); inDays {
		days, err := strconv.ParseInt(number, 10, 32)
		return now.UTC().AddDate(0, 0, -int(days)), err == nil
	}
	if length, err := time.ParseDuration(text); err == nil {
		return now.UTC().Add(-length), true
	}
	since, err := time.Parse(time.DateOnly, text)
	return since, err == nil
}
