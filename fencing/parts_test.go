package fencing_test

import (
	"context"
	"errors"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/fencing"
)

func TestCleanParts(t *testing.T) {
	got := fencing.CleanParts([]haven.Part{
		{Kind: haven.PartFan, Name: " Fan\t\xff\u202e1\n", State: haven.PartOK, Detail: "a\x1b[0m"},
		{Kind: haven.PartFan, Name: "Fan 1 (2)", State: haven.PartAbsent},
		{Kind: haven.PartFan, Name: "Fan 1", State: haven.PartCritical},
		{Kind: haven.PartPowerSupply, Name: "\x00", State: haven.PartAbsent},
		{Kind: haven.PartMemory, Name: "x" + strings.Repeat("é", 40), State: haven.PartOK},
	})
	want := []haven.Part{
		{Kind: haven.PartFan, Name: "Fan 1", State: haven.PartOK, Detail: "a [0m"},
		{Kind: haven.PartFan, Name: "Fan 1 (2)", State: haven.PartAbsent},
		{Kind: haven.PartFan, Name: "Fan 1 (3)", State: haven.PartCritical},
		{Kind: haven.PartPowerSupply, Name: "unnamed", State: haven.PartUnknown}, // A running host has a supply.
		{Kind: haven.PartMemory, Name: "x" + strings.Repeat("é", 28), State: haven.PartOK},
	}
	if !slices.Equal(got, want) {
		t.Errorf("got %q\nwant %q", got, want)
	}
}

// hangingBMC answers no request. It counts the steps that reach it.
type hangingBMC struct {
	fencing.Driver
	steps int
}

func (b *hangingBMC) ReadParts(ctx context.Context) ([]haven.Part, error) {
	b.steps++
	<-ctx.Done()
	return nil, ctx.Err()
}

func TestSensorsNeverWaitAndNeverMakeOthersWait(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g, sensors := fencing.NewGate(), &hangingBMC{}
		power := newFake(1, true, faultRates{session: time.Second})
		for i, d := range []fencing.Driver{g.Read("bmc", power), g.Fence("bmc", power)} {
			ended := make(chan error)
			go func() { _, err := g.ReadParts(t.Context(), "bmc", sensors); ended <- err }()
			synctest.Wait()
			go func() { _, err := d.Power(t.Context()); ended <- err }()
			if err := <-ended; !errors.Is(err, fencing.ErrOursIsAtIt) {
				t.Errorf("the step ended with %v", err)
			}
			synctest.Wait()
			if _, err := g.ReadParts(t.Context(), "bmc", sensors); !errors.Is(err, fencing.ErrOursIsAtIt) || sensors.steps != i+1 {
				t.Errorf("during a power reading: %v, after %d steps", err, sensors.steps)
			}
			if err := <-ended; err != nil {
				t.Errorf("the power reading ended with %v", err)
			}
		}
	})
}
