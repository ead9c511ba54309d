package predict

import (
	"context"
	"testing"
	"testing/synctest"
	"time"
)

func TestBudgetLimitsAViewerWhoNeverPauses(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const cost = 3 * time.Second
		b := newBudget()
		var busy time.Duration
		ask := func() {
			ctx, cancel := context.WithTimeout(t.Context(), DrillTimeout)
			defer cancel()
			if !b.wait(ctx) {
				time.Sleep(time.Second)
				return
			}
			defer b.charge(time.Now())
			time.Sleep(cost)
			busy += cost
		}
		for range 2 { // A pause restores the burst, and no more than that.
			begun := time.Now()
			busy = 0
			for range 3 {
				ask()
			}
			if took := time.Since(begun); took != 3*cost || busy != took {
				t.Errorf("the first three forecasts took %s and worked for %s, want %s", took, busy, 3*cost)
			}
			for time.Since(begun) < time.Hour {
				ask()
			}
			if busy < 6*time.Minute || busy > 6*time.Minute+budgetBurst+2*cost {
				t.Errorf("forecasts took %s of an hour, want a tenth", busy)
			}
			time.Sleep(time.Hour)
		}
	})
}
