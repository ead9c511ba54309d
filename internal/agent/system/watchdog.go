package system

import (
	"fmt"
	"log/slog"
	"strings"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/fencing/watchdog"
	"github.com/haven-ha/haven/internal/agent/selffence"
	"github.com/haven-ha/haven/internal/sys/fdhold"
)

// handoverFile tells the agent's next process what this one left armed. It is on a tmpfs, and
// RuntimeDirectoryPreserve in the unit keeps its directory.
const handoverFile = "/run/haven/watchdog"

// openWatchdog returns this host's watchdog, or nil if none is configured or left armed. It does not
// open the device, because that starts it.
func (r Real) openWatchdog(boot haven.BootID) (*selffence.Watchdog, error) {
	host, _ := r.Config.Host(r.Host)
	w := host.Fencing.Watchdog
	file := watchdog.File(handoverFile)
	left, err := file.Load(boot)
	left.Armed = left.Armed && left.Device != watchdog.Auto // No device was found, so none was opened.
	if err != nil {
		// The device then stays closed until the ledger holds no watchdog deadline for this boot.
		r.Log.Error("what an earlier process may have left of the watchdog is not known", "error", err)
	}
	if w.Device == "" && !left.Armed {
		return nil, nil
	}
	pid, started, err := watchdog.Process()
	if err != nil {
		return nil, fmt.Errorf("find out when this process started: %w", err)
	}
	finder := watchdog.Finder{AllowSoft: w.AllowSoftdog}
	var noDevice error
	if w.Device == watchdog.Auto {
		w.Device, noDevice = chooseWatchdog(finder, left, r.Log)
	}
	d := &selffence.Watchdog{
		Holder: &watchdogHolder{client: fdhold.WatchdogSocket},
		Open: func(device string, takeOver bool) (selffence.WatchdogDevice, error) {
			if device == watchdog.Auto {
				return nil, noDevice
			}
			dev, err := finder.Open(device, takeOver)
			if err != nil {
				return nil, err
			}
			return dev, nil
		},
		Left: left, Save: file.Save, Self: watchdog.Record{Boot: boot, PID: pid, Started: started}, Gone: goneBefore(pid, started),
	}
	if w.Device != "" {
		d.Terms = &watchdog.Terms{Device: w.Device, Timeout: w.Timeout, Silence: w.Silence, KeepOpen: w.KeepOpen}
	}
	return d, nil
}

// chooseWatchdog resolves "device: auto", and keeps a device that is armed already. If there is
// none, it returns [watchdog.Auto] and the reason.
func chooseWatchdog(finder watchdog.Finder, left watchdog.Record, log *slog.Logger) (string, error) {
	if left.Armed {
		return left.Device, nil
	}
	c, err := finder.Choose()
	if err != nil {
		return watchdog.Auto, fmt.Errorf("%w; restart the agent when that is fixed", err)
	}
	log.Info("watchdog chosen", "device", c.Device, "identity", c.Identity, "skipped", strings.Join(c.Skipped, "; "))
	return c.Device, nil
}

// goneBefore returns the test by which this process learns that an earlier agent can no longer pet
// the watchdog. An agent that executed itself again, to rejoin the cluster, has the same PID and
// start time as its predecessor. The exec ended that one's threads and closed its device.
func goneBefore(pid int, started uint64) func(int, uint64) bool {
	return func(earlier int, earlierStarted uint64) bool {
		return earlier == pid && earlierStarted == started || watchdog.Gone(earlier, earlierStarted)
	}
}
