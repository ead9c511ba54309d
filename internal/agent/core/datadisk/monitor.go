package datadisk

import (
	"context"
	"fmt"
	"time"

	"github.com/haven-ha/haven/internal/api/peer"
	"github.com/haven-ha/haven/internal/notify"
	"github.com/haven-ha/haven/internal/obs/prom"
	"github.com/haven-ha/haven/internal/sys/diskspace"
)

// checkInterval is how often the data directory is checked.
const checkInterval = 5 * time.Second

// state is the result of one check of the data directory.
type state struct {
	usage     diskspace.Usage
	low, full string // the cause; empty if all is well
}

// Run checks until ctx ends whether the data directory is nearly full or cannot be written, and reports
// changes. The master must know this before it orders a VM start here: a host that cannot save an order in
// its journal can neither carry it out nor safely refuse it (P1).
func (dd *Monitor) Run(ctx context.Context) {
	tick := time.NewTicker(checkInterval)
	defer tick.Stop()
	var was state
	for {
		is := dd.check(ctx, was)
		dd.state.Store(&is)
		dd.announce(is, was)
		was = is
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
	}
}

func (dd *Monitor) check(ctx context.Context, was state) (is state) {
	if err := dd.d.CheckWritable(); err != nil {
		is.full = err.Error()
	}
	usage, err := dd.d.MeasureSpace()
	if err != nil {
		dd.d.Throttle.Warn(ctx, dd.d.Log, "space", "cannot measure the free space of the data directory", "error", err)
		is.low = was.low
		return is
	}
	is.usage, is.low = usage, usage.Low(was.low != "")
	return is
}

// announce logs a change and sends a notification.
func (dd *Monitor) announce(is, was state) {
	send := func(kind, text string) {
		dd.d.ReportSoon()
		id := notify.NewID(kind, string(dd.d.Host), time.Now().UTC().Format(time.RFC3339))
		dd.d.Notices.Notify(notify.Event{Kind: kind, Host: dd.d.Host, Text: text, ID: id})
	}
	switch {
	case is.full != "" && was.full == "":
		dd.d.Log.Error("the data directory is not writable; no VMs will be started on this host", "error", is.full)
		send(notify.KindDataDir, fmt.Sprintf("The data disk of %s is full or cannot be written: %s", dd.d.Host, is.full))
	case is.full == "" && is.low != "" && was.low == "":
		dd.d.Log.Warn("the data disk is nearly full", "dir", dd.d.Config.Current().DataDir, "space", is.low)
		send(notify.KindDataDirLow, fmt.Sprintf("The data disk of %s is nearly full: %s in %s", dd.d.Host, is.low, dd.d.Config.Current().DataDir))
	case is.full == "" && is.low == "" && was.full+was.low != "":
		dd.d.Log.Info("the data disk has enough space again")
		send(notify.KindDataDirOK, fmt.Sprintf("The data disk of %s has enough space again", dd.d.Host))
	case is.full == "" && was.full != "":
		dd.d.Log.Info("the data directory is writable again")
	}
}

// Problem returns what is wrong with this host's data disk, or nil.
func (dd *Monitor) Problem() *peer.DataDisk {
	switch s := dd.state.Load(); {
	case s != nil && s.full != "":
		return &peer.DataDisk{Full: true, Detail: s.full}
	case s != nil && s.low != "":
		return &peer.DataDisk{Detail: s.low + " in " + dd.d.Config.Current().DataDir}
	}
	return nil
}

// Measure registers the metrics of this host's data disk.
func (dd *Monitor) Measure(m *prom.Metrics) {
	m.GaugesFunc("data_disk_free_bytes", "Free space on the file system of this host's data directory.", nil, func(emit func(float64, ...string)) {
		if s := dd.state.Load(); s != nil && s.usage.TotalBytes > 0 {
			emit(float64(s.usage.FreeBytes))
		}
	})
	m.GaugeFunc("data_disk_low", "1 while this host's data disk is nearly full, full or cannot be written.", func() float64 {
		return prom.Bool(dd.Problem() != nil)
	})
	m.GaugeFunc("data_disk_full", "1 while this host's data directory cannot be written.", func() float64 {
		d := dd.Problem()
		return prom.Bool(d != nil && d.Full)
	})
}
