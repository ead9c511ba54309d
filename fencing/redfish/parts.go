package redfish

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/fencing"
)

// How long a resource is taken from an earlier reading.
const (
	// layoutMaxAge is for resources that only link to others, and for sensors of no interest.
	layoutMaxAge = 6 * time.Hour
	// modulesMaxAge is for good memory modules and processors, of which a host has dozens. A change in the
	// system's summary of them ends it.
	modulesMaxAge = 10 * time.Minute
	// failureMaxAge bounds the others for a resource that could not be read.
	failureMaxAge = 10 * time.Minute

	chassisMax = 64
)

// partReader holds what outlasts one step of a reading.
type partReader struct {
	mu       sync.Mutex // held during a step
	lastStep time.Time
	cache    map[string]*cached // by path
	// reading numbers the readings, and begun is when the present one began. It is zero between readings.
	reading int
	begun   time.Time
	// summary is what the system says about all its memory and processors, since the reading summarySince.
	summary      [2]status
	summarySince int
}

// ReadParts continues the reading of the sensors; see fencing.PartReader. It ignores the health of the system
// and of the chassis, which is critical for an opened case or an old entry in the log.
func (d *Driver) ReadParts(ctx context.Context) ([]haven.Part, error) {
	r := &d.parts
	if !r.mu.TryLock() {
		return nil, fencing.ErrOursIsAtIt
	}
	defer r.mu.Unlock()
	var parts []haven.Part
	var outcome error
	err := d.withSession(ctx, "read sensors", func(ctx context.Context, s *session) error {
		parts, outcome = r.step(ctx, s)
		// The call that interrupted this one, or the next step, then needs no login.
		s.wantedSoon = errors.Is(outcome, fencing.ErrUnfinished) || errors.Is(ctx.Err(), context.Canceled)
		if endsReading(outcome) || errors.Is(outcome, fencing.ErrUnfinished) {
			return nil // The session has worked.
		}
		return outcome
	})
	return parts, cmp.Or(err, outcome)
}

func endsReading(err error) bool {
	return err == nil || errors.Is(err, fencing.ErrHostOff) || errors.Is(err, fencing.ErrNoSensors)
}

// step walks the BMC's resources from the start. Those that this reading has already fetched cost no request.
func (r *partReader) step(ctx context.Context, s *session) ([]haven.Part, error) {
	now := time.Now()
	if r.begun.IsZero() || now.Sub(r.lastStep) > fencing.PartsResume {
		r.reading++
		r.begun = now
	}
	if r.cache == nil {
		r.cache = map[string]*cached{}
	}
	w := &walk{reader: r, session: s, visited: map[string]bool{}, until: now.Add(fencing.PartsStep)}
	parts, err := w.readParts(ctx)
	r.lastStep = time.Now()
	if endsReading(err) {
		r.begun = time.Time{}
	}
	// An unfinished walk has not reached all that is worth keeping.
	if err == nil || len(r.cache) > 2*resourcesMax {
		maps.DeleteFunc(r.cache, func(path string, _ *cached) bool { return !w.visited[path] })
	}
	return parts, err
}

// readParts returns all parts. A reading counts only if the host was on both before and after it.
func (w *walk) readParts(ctx context.Context) ([]haven.Part, error) {
	path := w.session.d.knownSystem()
	if path == "" {
		sys, err := w.session.d.system(ctx, w.session)
		if err != nil {
			return nil, err
		}
		path = sys.path
	}
	system := w.get(ctx, path, 0)
	if err := w.checkOn(system); err != nil {
		return nil, err
	}
	var parts []haven.Part
	for _, chassis := range w.chassisOf(ctx, path, system) {
		parts = slices.Concat(parts, w.supplies(ctx, chassis), w.cooling(ctx, chassis))
	}
	parts = append(parts, w.modules(ctx, system)...)
	if err := w.checkOn(w.fetch(ctx, path)); err != nil {
		return nil, err
	}
	if len(parts) == 0 {
		return nil, fencing.ErrNoSensors
	}
	return fencing.CleanParts(parts), nil
}

// checkOn returns the error that has stopped the walk, or an error unless the system is on.
func (w *walk) checkOn(system cached) error {
	switch {
	case w.err != nil:
		return w.err
	case system.err != nil:
		w.reader.begun = time.Time{}
		return system.err
	case system.PowerState != "On":
		return fencing.ErrHostOff
	}
	return nil
}

// chassisOf returns the chassis that the system links to, and those that link only to it. OpenBMC spreads a
// host's sensors over many.
func (w *walk) chassisOf(ctx context.Context, path string, system cached) (own []cached) {
	linked := paths(system.Links.Chassis)
	all := slices.Concat(linked, w.members(ctx, root+"/Chassis", layoutMaxAge))
	seen := map[string]bool{}
	for _, p := range all[:min(len(all), chassisMax)] {
		if seen[p] {
			continue
		}
		seen[p] = true
		chassis := w.get(ctx, p, layoutMaxAge)
		if slices.Contains(linked, p) || slices.Equal(paths(chassis.Links.ComputerSystems), paths([]link{{path}})) {
			own = append(own, chassis)
		}
	}
	return own
}

// supplies returns a chassis' power supplies. The older form comes first, because it takes one request.
func (w *walk) supplies(ctx context.Context, chassis cached) []haven.Part {
	power := w.get(ctx, chassis.Power.ID, 0)
	if parts := power.listed(haven.PartPowerSupply, power.PowerSupplies.items); len(parts) > 0 || power.mayExist() {
		return parts
	}
	subsystem := w.get(ctx, chassis.PowerSubsystem.ID, layoutMaxAge)
	return w.collection(ctx, haven.PartPowerSupply, subsystem.PowerSupplies.link)
}

// cooling returns a chassis' fans and temperatures, each from the first resource that has any.
func (w *walk) cooling(ctx context.Context, chassis cached) []haven.Part {
	thermal := w.get(ctx, chassis.Thermal.ID, 0)
	fans := thermal.listed(haven.PartFan, thermal.Fans.items)
	temperatures := thermal.listed(haven.PartTemperature, thermal.Temperatures)
	if thermal.mayExist() {
		return append(fans, temperatures...)
	}
	if len(fans) == 0 {
		fans = w.collection(ctx, haven.PartFan, w.get(ctx, chassis.ThermalSubsystem.ID, layoutMaxAge).Fans.link)
	}
	missing := map[haven.PartKind]bool{haven.PartFan: len(fans) == 0, haven.PartTemperature: len(temperatures) == 0}
	return slices.Concat(fans, temperatures, w.sensors(ctx, chassis.Sensors, missing))
}

// collection returns the members of a collection of power supplies or fans.
func (w *walk) collection(ctx context.Context, kind haven.PartKind, l link) (parts []haven.Part) {
	for _, path := range w.members(ctx, l.ID, 0) {
		parts = w.get(ctx, path, 0).appendPart(parts, kind)
	}
	return parts
}

// sensors returns the members of a sensor collection that are of the wanted kinds.
func (w *walk) sensors(ctx context.Context, l link, wanted map[haven.PartKind]bool) (parts []haven.Part) {
	if !wanted[haven.PartFan] && !wanted[haven.PartTemperature] {
		return nil
	}
	for _, path := range w.members(ctx, l.ID, layoutMaxAge) {
		if kind := w.get(ctx, path, layoutMaxAge).sensorKind(); wanted[kind] {
			parts = w.get(ctx, path, 0).appendPart(parts, kind)
		}
	}
	return parts
}

// modules returns the memory modules and processors. A bad one is fetched in every reading, so that no reading
// repeats an old fault.
func (w *walk) modules(ctx context.Context, system cached) (parts []haven.Part) {
	r := w.reader
	if summary := [2]status{system.MemorySummary.Status, system.ProcessorSummary.Status}; summary != r.summary {
		r.summary, r.summarySince = summary, r.reading
	}
	add := func(kind haven.PartKind, l link) {
		for _, path := range w.members(ctx, l.ID, layoutMaxAge) {
			module := w.get(ctx, path, modulesMaxAge)
			if !module.isHostModule() {
				continue
			}
			if module.reading < r.summarySince || module.Status.bad() {
				module = w.get(ctx, path, 0)
			}
			parts = module.appendPart(parts, kind)
		}
	}
	add(haven.PartMemory, system.Memory)
	add(haven.PartProcessor, system.Processors)
	return parts
}
