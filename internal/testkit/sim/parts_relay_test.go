package sim_test

import (
	"testing"
	"time"
)

func TestSensorsAreReadThroughADelegate(t *testing.T) {
	withSensors(t, 3, 6, func(k *partCheck, _ *mailbox) {
		k.CutFromBMCs(k.Master(), true)
		k.SlowBMC(k.h, 2*time.Second, 0, 0, 0)
		k.Sleep(3 * time.Minute) // The master's tests find the other route.
		k.undisturbed(func() {
			k.fail(k.h, cpuHeat)
			k.untilEmpty(150*time.Second, k.h)
		})
	})
}
