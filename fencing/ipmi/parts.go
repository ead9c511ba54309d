package ipmi

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/bougou/go-ipmi/pkg/command/chassis"
	sensorcmd "github.com/bougou/go-ipmi/pkg/command/sensor"
	"github.com/bougou/go-ipmi/pkg/types"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/fencing"
)

// sensorAttempts is how often one request is sent before it counts as unanswered.
const sensorAttempts = 2

// partReader holds what outlasts one step of a reading.
type partReader struct {
	mu         sync.Mutex // held during a step
	repository repository
	lastStep   time.Time
	timeouts   int // of the present request

	begun bool         // the host was on at the start of the present reading
	parts []haven.Part // of the present reading, one for each sensor so far
}

// askFunc sends one request to a logical unit of the BMC, and returns the answer with its completion code.
type askFunc func(req request, lun uint8) (types.IPMIResponse, error)

// ReadParts continues the reading of the sensors; see fencing.PartReader.
func (d *Driver) ReadParts(ctx context.Context) ([]haven.Part, error) {
	r := &d.parts
	if !r.mu.TryLock() {
		return nil, fencing.ErrOursIsAtIt
	}
	defer r.mu.Unlock()
	var parts []haven.Part
	var stepErr error
	err := d.withSession(ctx, "read sensors", func(ctx context.Context, s *session) error {
		parts, stepErr = r.step(func(req request, lun uint8) (types.IPMIResponse, error) {
			return s.askAboutSensors(ctx, req, lun, d.slowTimeout())
		})
		// The call that interrupted this one, or the next step, then needs no login.
		s.wantedSoon = r.timeouts == 0 && (errors.Is(stepErr, fencing.ErrUnfinished) || errors.Is(stepErr, context.Canceled))
		return nil // A sensor's failure must not cost power readings their session, or change their timeouts.
	})
	if err != nil {
		return nil, err
	}
	return parts, stepErr
}

// step sends requests for fencing.PartsStep, and at least one.
func (r *partReader) step(ask askFunc) ([]haven.Part, error) {
	begun := time.Now()
	if begun.Sub(r.lastStep) > fencing.PartsResume {
		r.restart()
	}
	defer func() { r.lastStep = time.Now() }()
	for {
		parts, err := r.advance(ask)
		if errors.Is(err, errNoResponse) {
			return nil, r.noteTimeout(err)
		}
		r.timeouts = 0
		if parts != nil || err != nil {
			return parts, err
		}
		if time.Since(begun) >= fencing.PartsStep {
			return nil, fencing.ErrUnfinished
		}
	}
}

func (r *partReader) restart() { r.begun, r.parts = false, nil }

// noteTimeout returns the error of a step whose last request was not answered. A sensor that never answers is
// unknown, so that it does not hide the others.
func (r *partReader) noteTimeout(err error) error {
	r.timeouts++
	if r.timeouts%sensorAttempts != 0 {
		return fencing.ErrUnfinished
	}
	if s, ok := r.nextSensor(); ok {
		r.parts = append(r.parts, haven.Part{Kind: s.kind, Name: s.name, State: haven.PartUnknown})
	}
	return err
}

// nextSensor returns the sensor that the next request is about, if it is about one.
func (r *partReader) nextSensor() (sensor, bool) {
	if !r.begun || len(r.parts) == len(r.repository.sensors) {
		return sensor{}, false
	}
	return r.repository.sensors[len(r.parts)], true
}

// advance sends the next request, and returns the parts if that was the last. A reading counts only if the host
// was on both before and after it.
func (r *partReader) advance(ask askFunc) ([]haven.Part, error) {
	if !r.begun && !r.repository.ready() {
		return nil, r.repository.advance(ask)
	}
	if s, ok := r.nextSensor(); ok {
		res, err := ask(&sensorcmd.GetSensorReadingRequest{SensorNumber: s.number}, s.lun)
		if err == nil {
			r.parts = append(r.parts, s.part(types.CompletionCode(res.CompletionCode), res.Data))
		}
		return nil, err
	}
	data, err := result(ask(&chassis.GetChassisStatusRequest{}, 0))
	if err != nil {
		return nil, err
	}
	var status chassis.GetChassisStatusResponse
	if status.Unpack(data) != nil {
		return nil, fmt.Errorf("%w: chassis status is too short", fencing.ErrUnsupported)
	}
	if status.PowerIsOn && !r.begun {
		r.begun = true
		return nil, nil
	}
	defer r.restart()
	if !status.PowerIsOn {
		return nil, fencing.ErrHostOff
	}
	return fencing.CleanParts(r.parts), nil
}
