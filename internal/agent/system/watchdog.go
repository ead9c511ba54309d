package system

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"strings"
	"sync"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/fencing/watchdog"
	"github.com/haven-ha/haven/internal/agent/operator/diagnose"
	"github.com/haven-ha/haven/internal/agent/watch/selffence"
	"github.com/haven-ha/haven/internal/config"
	"github.com/haven-ha/haven/internal/daemon/feeding"
	"github.com/haven-ha/haven/internal/daemon/handover"
	"github.com/haven-ha/haven/internal/daemon/service"
	"github.com/haven-ha/haven/internal/sys/fdhold"
	"github.com/haven-ha/haven/internal/sys/systemd"
)

// openWatchdog returns this host's watchdog, also if none is configured yet. It does not open the
// device, because that starts it.
func (r Real) openWatchdog(boot haven.BootID) (*selffence.Watchdog, error) {
	host, _ := r.Config.Host(r.Host)
	file := watchdog.File(handover.WatchdogFile)
	left, err := file.Load(boot)
	left.Armed = left.Armed && left.Device != watchdog.Auto // No device was found, so none was opened.
	if err != nil {
		// The device then stays closed until the ledger holds no watchdog deadline for this boot.
		r.Log.Error("cannot read the saved watchdog state; a previous agent process may have left the watchdog armed", "error", err)
	}
	pid, started, err := watchdog.Process()
	if err != nil {
		return nil, fmt.Errorf("find out when this process started: %w", err)
	}
	devices := &watchdogDevices{log: r.Log, virtual: diagnose.MountsOnly(os.DirFS("/")).IsVirtual()}
	return &selffence.Watchdog{
		Terms: devices.termsOf(host.Fencing.Watchdog, left), TermsOf: devices.termsOf, Open: devices.open,
		Holder: &watchdogHolder{client: fdhold.WatchdogSocket},
		Left:   left, Save: file.Save, Self: watchdog.Record{Boot: boot, PID: pid, Started: started}, Gone: newExitCheck(pid, started),
		Share: r.createFeedingState, Kill: feeding.Killer(r.Log), Prepare: r.prepareForWatchdog, Reset: service.ResetMachine,
	}, nil
}

// createFeedingState returns the state that the helper needs to feed the watchdog, or nil.
func (r Real) createFeedingState() *feeding.State {
	state, err := feeding.Create(handover.FeedsFile)
	if err != nil {
		r.Log.Error("the helper cannot feed the watchdog, so this host is reset if its agent fails", "error", err)
	}
	return state
}

// prepareForWatchdog protects the agent from memory pressure, and keeps systemd away from the device.
func (r Real) prepareForWatchdog(ctx context.Context) error {
	_ = fdhold.Client(fdhold.WatchdogSocket).Ping() // This starts the holder, which can take longer than a request may.
	service.LockProgram(r.Log)
	return systemd.ReserveWatchdog(ctx)
}

// watchdogDevices chooses and opens devices as the latest settings say.
type watchdogDevices struct {
	log     *slog.Logger
	virtual bool // this host is a virtual machine

	mu       sync.Mutex
	finder   watchdog.Finder
	noDevice error // why "auto" found none
}

func (d *watchdogDevices) termsOf(w config.Watchdog, now watchdog.Record) *watchdog.Terms {
	finder := watchdog.Finder{AllowSoft: w.AllowSoftdog}
	w.Device = w.DeviceOn(d.virtual)
	var noDevice error
	if now.Armed = now.Armed && now.Device != watchdog.Auto; w.Device == watchdog.Auto {
		w.Device, noDevice = chooseWatchdog(finder, now, d.log)
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	d.finder, d.noDevice = finder, noDevice
	if w.Device == "" {
		return nil
	}
	return &watchdog.Terms{Device: w.Device, Timeout: w.Timeout, Silence: w.Silence, KeepOpen: w.KeepOpen, Shared: true}
}

func (d *watchdogDevices) open(device string, takeOver bool) (selffence.WatchdogDevice, error) {
	d.mu.Lock()
	finder, noDevice := d.finder, d.noDevice
	d.mu.Unlock()
	if device == watchdog.Auto {
		return nil, cmp.Or(noDevice, errors.New("no watchdog device was chosen"))
	}
	dev, err := finder.Open(device, takeOver)
	if err != nil {
		return nil, err
	}
	return dev, nil
}

// chooseWatchdog resolves "device: auto" to a device path. If the saved record, left, names a device that is
// already armed, that device is chosen. If no device is usable, it returns [watchdog.Auto] and the reason.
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

// newExitCheck returns a function that reports whether an earlier agent process has ended, and so can
// no longer pet the watchdog. pid and started identify this process. A predecessor with the same
// values counts as ended: the agent re-executed itself to rejoin the cluster, and the exec ended the
// old threads and closed the device.
func newExitCheck(pid int, started uint64) func(int, uint64) bool {
	return func(earlier int, earlierStarted uint64) bool {
		return (earlier == pid && earlierStarted == started) || watchdog.Gone(earlier, earlierStarted)
	}
}
