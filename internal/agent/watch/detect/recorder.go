package detect

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"strconv"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/detector"
	"github.com/haven-ha/haven/internal/api"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/config/detectorcfg"
	"github.com/haven-ha/haven/internal/explain/flight"
	"github.com/haven-ha/haven/internal/ledger"
)

// openRecorder creates the flight recorder, which saves the detector's inputs and results during incidents.
// It does nothing if recording is disabled, and does no I/O.
func (lp *Loop) openRecorder() (err error) {
	rc := lp.d.Config.Current().Recorder
	if lp.d.Recordings == nil || rc.Keep == 0 {
		return nil
	}
	lp.recorder, err = flight.NewRecorder(flight.Config{
		Disk: lp.d.Recordings, Keep: rc.Keep, MaxBytes: int64(rc.MaxMiB) << 20,
		Cluster: lp.d.Config.Current().Cluster, Host: lp.d.Host, Version: lp.d.Version, Judge: detectorcfg.Of(lp.d.Config.Current()), Log: lp.d.Log,
	})
	if err != nil {
		return fmt.Errorf("set up flight recorder: %w", err)
	}
	return nil
}

// RunRecorder runs the flight recorder, if there is one, until ctx ends.
func (lp *Loop) RunRecorder(ctx context.Context) {
	if lp.recorder != nil {
		lp.recorder.Run(ctx)
	}
}

// step runs the detector once and records the step. Every agent records, so a new master has the
// minute before its election.
func (lp *Loop) step(now time.Time, in detector.Input) detector.Output {
	if lp.recorder == nil {
		return lp.detector.Step(lp.d.Clock.At(now), in)
	}
	tape := lp.recorder.Tape()
	tape.Before(lp.detector)
	out := lp.detector.Step(lp.d.Clock.At(now), in)
	tape.After(lp.d.Clock.At(now), now, &in, &out, lp.incidentsToRecord())
	return out
}

// incidentsToRecord are the incidents that this agent records: as master, all open ones.
func (lp *Loop) incidentsToRecord() (all []flight.Subject) {
	m := lp.d.Consensus.Leading()
	if m == nil {
		return nil
	}
	lp.d.Ledger.View(func(s *ledger.State, _ ledger.Position) {
		for _, in := range s.OpenIncidents() {
			all = append(all, flight.Subject{Incident: in.ID, Host: in.Host, Term: m.Term})
		}
	})
	return all
}

// ReadRecording returns a piece of the recording that this agent has.
func (lp *Loop) ReadRecording(ctx context.Context, id haven.IncidentID, offset string) (any, error) {
	off, err := strconv.ParseInt(cmp.Or(offset, "0"), 10, 64)
	if err != nil || off < 0 {
		return nil, api.BadRequest(fmt.Errorf("offset %.30q: want a number of bytes", offset))
	}
	if lp.recorder == nil {
		return nil, fmt.Errorf("%s records nothing: %w", lp.d.Host, haven.ErrNotFound)
	}
	data, size, err := lp.recorder.Read(ctx, id, off)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return nil, fmt.Errorf("%s has no recording of incident %.200q: %w", lp.d.Host, id, haven.ErrNotFound)
	case errors.Is(err, flight.ErrBusy):
		return nil, fmt.Errorf("%w: %w", err, haven.ErrUnavailable)
	case err != nil:
		return nil, err
	}
	return client.RecordingPiece{Host: lp.d.Host, Size: size, Data: data}, nil
}

// Recording returns where this agent recorded an incident, or nil.
func (lp *Loop) Recording(id haven.IncidentID) *client.Recording {
	if lp.recorder == nil {
		return nil
	}
	path, ok := lp.recorder.File(id)
	if !ok {
		return nil
	}
	return &client.Recording{Host: lp.d.Host, Path: path}
}
