package storagewatch

import (
	"context"
	"syscall"
	"testing"
	"testing/synctest"
)

// volume is a Host whose probes have a fixed result.
type volume struct {
	probeFunc
	space Space
	err   error
}

func (v *volume) Probe(context.Context, Disk) (Space, error) { return v.space, v.err }

func TestShortageBeginsAndEndsAtDifferentLevels(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const gib = 1 << 30
		v := &volume{}
		w := watch(t, v)
		for _, step := range []struct {
			space       Space
			err         error
			short, full bool
		}{
			{space: Space{}}, // a block device
			{space: Space{Free: 11 * gib, Total: 100 * gib}},
			{space: Space{Free: 2 * gib, Total: 100 * gib}, short: true},
			{space: Space{Free: 1 << 20, Total: 100 * gib}, short: true, full: true},
			{err: syscall.EIO, short: true, full: true},
			{space: Space{Free: 11 * gib, Total: 100 * gib}, short: true},
			{space: Space{Free: 13 * gib, Total: 100 * gib}},
		} {
			v.space, v.err = step.space, step.err
			results, err := w.Check(t.Context(), []Disk{{Path: "/pool/a", Write: true}})
			if err != nil {
				t.Fatal(err)
			}
			got := results[0]
			if got.Shortage.Exists() != step.short || got.Shortage.Full() != step.full || (len(got.Disks) > 0) != step.short {
				t.Errorf("after %+v: got %+v", step, got)
			}
		}
	})
}
