package report

import (
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/haven-ha/haven"
)

func TestHungKernelReadBecomesUnknownAndHoldsNothingUp(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		rp, hung := New(Deps{}), make(chan struct{})
		defer close(hung)
		if got := rp.kernelParts.report(); got != nil {
			t.Errorf("before the first read: %+v", got)
		}
		var reads atomic.Int32
		read := func() []haven.Part {
			if reads.Add(1) > 2 {
				<-hung
			}
			return []haven.Part{{Kind: haven.PartBond, Name: "bond0", State: haven.PartOK}}
		}
		watchFor := func(length time.Duration) {
			ctx, cancel := context.WithTimeout(t.Context(), length)
			defer cancel()
			rp.WatchKernelParts(ctx, read)
		}
		begun := time.Now()
		watchFor(35 * time.Second)
		got, known := rp.kernelParts.report().Readings(time.Now())
		if !known || len(got.Parts) != 1 || got.At.Sub(begun) != kernelPartsInterval {
			t.Errorf("the second reading is %+v", got)
		}
		watchFor(kernelPartsMaxAge)
		if got, known := rp.kernelParts.report().Readings(time.Now()); known || reads.Load() != 3 {
			t.Errorf("%+v after %d reads", got, reads.Load())
		}
	})
}
