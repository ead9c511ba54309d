package power

import (
	"context"
	"errors"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/fencing"
	"github.com/haven-ha/haven/internal/api/peer"
	"github.com/haven-ha/haven/internal/config"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/sys/sleep"
)

// The master reads the sensors of each host's BMC. This file records nothing but the parts: no test result, contact,
// route or power reading.

const (
	// sensorInterval is the time from the start of one reading of a quick BMC to the start of the next.
	sensorInterval = 20 * time.Second
	// sensorPauseMax bounds the pause of a slow BMC, which is as long as its reading took.
	sensorPauseMax = time.Minute
	// sensorSpread is the time between the first readings of two BMCs. It spreads 250 over one interval.
	sensorSpread = 80 * time.Millisecond
	// sensorMaxAge is the age at which a reading of a quick BMC expires.
	sensorMaxAge = 2 * time.Minute
	// noSensorsPause is the pause for a BMC that reports no part.
	noSensorsPause = 5 * time.Minute
)

// sensorReadings holds the latest complete reading of each host's BMC.
type sensorReadings struct {
	mu     sync.Mutex
	byHost map[haven.HostID]sensorReading
}

type sensorReading struct {
	haven.PartReadings
	device  Device
	expires time.Time
}

// set stores a reading. The zero value drops the host's reading.
func (s *sensorReadings) set(host haven.HostID, r sensorReading) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.byHost == nil {
		s.byHost = map[haven.HostID]sensorReading{}
	}
	s.byHost[host] = r
}

func (s *sensorReadings) clear() {
	s.mu.Lock()
	defer s.mu.Unlock()
	clear(s.byHost)
}

// BMCParts returns the latest complete reading of a host's BMC, or false if there is no recent one. Only the
// master has readings. The caller must not modify the parts.
func (pw *Devices) BMCParts(host haven.HostID) (haven.PartReadings, bool) {
	pw.sensors.mu.Lock()
	defer pw.sensors.mu.Unlock()
	r := pw.sensors.byHost[host]
	if time.Now().After(r.expires) || r.device.Replaced() {
		return haven.PartReadings{}, false
	}
	return r.PartReadings, true
}

// sensorSource is the device from which a host's parts are read, with its direct driver.
type sensorSource struct {
	Device
	host haven.HostID

	due     time.Time     // of the next step
	busyFor time.Duration // the length of the present reading's steps so far
	// failedRelays counts failed steps. It picks the delegate that reads this agent's own BMC.
	failedRelays int
}

// RunSensors reads the sensors of all hosts until ctx ends. Only the master runs it, because a BMC has few sessions.
func (pw *Devices) RunSensors(ctx context.Context) {
	defer pw.sensors.clear()
	config.Follow(ctx, pw.watchRevisions, func(ctx context.Context, _ map[haven.HostID]uint64) {
		var wg sync.WaitGroup
		for _, sources := range pw.sensorSources(time.Now()) {
			wg.Go(func() { pw.readBMC(ctx, sources) })
		}
		wg.Wait()
	})
}

// sensorSources returns the first device of each host that can read parts, by BMC. A chassis controller serves
// several hosts.
func (pw *Devices) sensorSources(now time.Time) map[string][]*sensorSource {
	byBMC := map[string][]*sensorSource{}
	hosts := pw.current().hosts
	for i, host := range slices.Sorted(maps.Keys(hosts)) {
		for _, dev := range slices.Concat(hosts[host].direct.Levels...) {
			if _, ok := dev.Driver.(fencing.PartReader); !ok {
				continue
			}
			bmc, _, _ := strings.Cut(dev.Key, "/redfish/") // The rest is the path of the system.
			due := now.Add(time.Duration(i) * sensorSpread % sensorInterval)
			byBMC[bmc] = append(byBMC[bmc], &sensorSource{Device: dev, host: host, due: due})
			break
		}
	}
	return byBMC
}

// readBMC reads the hosts of one BMC in turn, until ctx ends.
func (pw *Devices) readBMC(ctx context.Context, sources []*sensorSource) {
	for ctx.Err() == nil {
		next := slices.MinFunc(sources, func(a, b *sensorSource) int { return a.due.Compare(b.due) })
		pw.readSource(ctx, next, sources)
	}
}

// readSource takes the steps of one reading, until it ends or must wait.
func (pw *Devices) readSource(ctx context.Context, s *sensorSource, sameBMC []*sensorSource) {
	for sleep.For(ctx, time.Until(s.due)) {
		begun := time.Now()
		s.due = begun.Add(fencing.PartsStep)
		if !pw.mayReadSensors(s) || slices.ContainsFunc(sameBMC, pw.fencingNeeds) {
			return
		}
		parts, err := pw.sensorStep(ctx, s)
		s.busyFor += time.Since(begun)
		if ctx.Err() == nil && !stepFollows(err) {
			pw.endSensorReading(ctx, s, parts, err)
			return
		}
	}
}

// mayReadSensors reports whether the host's last report is not overdue, and the last exchange with its device worked.
// A BMC cannot be made to drop a request, so the requests stop before the host is suspected.
func (pw *Devices) mayReadSensors(s *sensorSource) bool {
	detection := pw.d.Config.Current().Detection
	overdue := (detection.ReportInterval + detection.SuspectAfter) / 2
	report, contact := pw.d.Evidence.ReportOf(s.host), pw.Readings.Contacts.get(s.Key)
	reporting := report != nil && report.Leaving == "" && time.Since(report.At) <= overdue
	return reporting && contact.err == nil && !contact.At.IsZero()
}

// fencingNeeds reports whether the host's power is being switched, or may have to be.
func (pw *Devices) fencingNeeds(s *sensorSource) bool {
	if pw.Readings.isBusy(s.host) {
		return true
	}
	if !pw.d.Suspects(s.host) {
		return false
	}
	off := false
	pw.d.Ledger.View(func(state *ledger.State, _ ledger.Position) {
		h := state.Hosts[s.host]
		off = h != nil && h.ConfirmedOff()
	})
	return !off
}

// errNoDelegate is returned if a BMC must be read through another agent, and none is known to reach it.
var errNoDelegate = errors.New("no other agent can read the BMC")

// sensorStep continues a reading on the route that power readings take, so that they share a gate and a session.
// The master's own BMC is read by a delegate: if the master failed, its session would be lost to the next master.
func (pw *Devices) sensorStep(ctx context.Context, s *sensorSource) ([]haven.Part, error) {
	ctx, cancel := context.WithTimeout(ctx, s.SessionLimit())
	defer cancel()
	route := pw.Relays.route(s.Key)
	var delegate haven.HostID
	switch {
	case route.relayed:
		delegate = route.lastDelegate
	case s.host == pw.d.Host:
		delegate = pw.Delegate(s.host, Route{FailedRelays: s.failedRelays})
	default:
		return pw.Readings.Gate.ReadParts(ctx, s.Key, s.Driver)
	}
	if delegate == "" {
		return nil, errNoDelegate
	}
	return pw.Readings.Gate.ReadParts(ctx, s.Key, delegatedSensors{relayed: Relayed{pw, s.host, s.Device}, delegate: delegate})
}

// delegatedSensors reads parts through one delegate. It has no other working method.
type delegatedSensors struct {
	fencing.Driver
	relayed  Relayed
	delegate haven.HostID
}

func (d delegatedSensors) ReadParts(ctx context.Context) ([]haven.Part, error) {
	answer, err := d.relayed.CallDelegate(ctx, d.delegate, peer.PowerRequest{Parts: true})
	if err == nil && answer.Unfinished {
		err = fencing.ErrUnfinished
	}
	return answer.Parts, err
}

// serveSensorStep continues a reading for the master.
func (pw *Devices) serveSensorStep(ctx context.Context, host haven.HostID, dev Device) (peer.PowerAnswer, error) {
	if pw.d.Suspects(host) {
		return peer.PowerAnswer{Unfinished: true}, nil
	}
	parts, err := pw.Readings.Gate.ReadParts(ctx, pw.delegateLane(dev), dev.Driver)
	if stepFollows(err) {
		return peer.PowerAnswer{Unfinished: true}, nil
	}
	return peer.PowerAnswer{Parts: parts}, err
}

// stepFollows reports whether a step ended in time or gave way, so that the reading can go on soon.
func stepFollows(err error) bool {
	return errors.Is(err, fencing.ErrUnfinished) || errors.Is(err, fencing.ErrOursIsAtIt)
}

// endSensorReading stores the result of a reading, and sets the time of the next.
func (pw *Devices) endSensorReading(ctx context.Context, s *sensorSource, parts []haven.Part, err error) {
	now := time.Now()
	took := s.busyFor
	s.busyFor = 0
	pause := sensorInterval
	switch {
	case err == nil && len(parts) > 0:
		pause = max(sensorInterval-took, min(took, sensorPauseMax))
		expires := now.Add(max(sensorMaxAge, 3*(took+pause)))
		pw.sensors.set(s.host, sensorReading{haven.PartReadings{At: now, Parts: parts}, s.Device, expires})
	case errors.Is(err, fencing.ErrAuth): // Failed logins lock accounts.
		pause = fencing.DefaultTestPolicy().AfterRefusal
	case err == nil, errors.Is(err, fencing.ErrUnsupported):
		pause = noSensorsPause
		pw.sensors.set(s.host, sensorReading{})
	case errors.Is(err, fencing.ErrRejected):
		pw.sensors.set(s.host, sensorReading{})
	default:
		s.failedRelays++
	}
	s.due = now.Add(pause)
	if err != nil {
		pw.d.Log.DebugContext(ctx, "sensors could not be read", "host", s.host, "device", s.Name, "error", err)
	}
}
