package power

import (
	"context"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/fencing"
)

// silentDevice never answers a reading, and records when each one began.
type silentDevice struct {
	fencing.Driver
	asked []time.Time
}

func (d *silentDevice) Power(ctx context.Context) (fencing.Reading, error) {
	d.asked = append(d.asked, time.Now())
	<-ctx.Done()
	return fencing.Reading{State: haven.PowerUnknown}, fencing.ErrUnreachable
}

func TestUnreachableDeviceIsRetestedSoonButNotOften(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		driver := &silentDevice{}
		pw, _ := newDevices(map[haven.HostID][][]Device{"kvm-02": {{{Name: "bmc", Key: "k", Address: "k", Driver: driver}}}})
		pw.d.Config.Current().Fencing.CheckInterval = time.Minute
		for range 2 { // The pause after the last retest must not delay the first one after the next regular test.
			tested := time.Now()
			driver.asked = nil
			pw.recordTest(t.Context(), fencing.TestResult{Host: "kvm-02", Key: "k", Err: fencing.ErrUnreachable})
			for time.Since(tested) < 55*time.Second {
				pw.RefreshUnreachable(t.Context(), []haven.HostID{"kvm-02"})
				time.Sleep(time.Second)
			}
			var after []time.Duration
			for _, at := range driver.asked {
				after = append(after, at.Sub(tested))
			}
			if want := []time.Duration{10 * time.Second, 30 * time.Second, 50 * time.Second}; !slices.Equal(after, want) {
				t.Errorf("retested after %v, want %v", after, want)
			}
		}
	})
}
