package detector

import (
	"errors"
	"fmt"
	"math"
	"time"
)

// Config holds the detector's timeouts and limits. Normal, Fast and Calm return consistent sets, and
// Validate checks any other. In JSON, durations are in nanoseconds.
type Config struct {
	// SuspectAfter is how long a host's reports may be missing before it is probed. A false suspicion
	// costs only a few probes and one BMC reading.
	SuspectAfter time.Duration `json:"suspect_after"`
	// Silence is how long a path must be silent to count as down, and how long all paths must be silent
	// before a host is failed.
	Silence time.Duration `json:"silence"`
	// Rounds is how many consecutive probe rounds must find no sign of life before a host is failed.
	Rounds int `json:"rounds"`
	// Round is the minimum length of a round. Probes should end within it.
	Round time.Duration `json:"round"`
	// HeartbeatInterval is the time between two storage heartbeats of one writer. For a power-off proof, a
	// longer interval in the heartbeat itself takes precedence.
	HeartbeatInterval time.Duration `json:"beat_interval"`
	// StaleAfter is how long a heartbeat may stay unchanged before it is stale. It is also the maximum age
	// of an observer's self-check and heartbeat readings.
	StaleAfter time.Duration `json:"stale_after"`
	// OffReadings is how many power-off readings, from separate requests, a proof needs. At least 2.
	OffReadings int `json:"off_readings"`
	// OffGap is the minimum time from the end of one such reading to the start of the next.
	OffGap time.Duration `json:"off_gap"`
	// OffHeartbeatAge is the age, in heartbeat intervals, that a host's newest heartbeat must reach before a
	// power-off reading is accepted. At least 1.25.
	OffHeartbeatAge float64 `json:"off_beat_age"`
	// OffFresh is how old a power-off reading may be and still count.
	OffFresh time.Duration `json:"off_fresh"`
	// PowerEvery is the time between two BMC readings of a suspect; an "off" is repeated sooner. It grows
	// to 5 s after 30 s of suspicion, and to 30 s after 5 minutes.
	PowerEvery time.Duration `json:"power_every"`
	// ReadAfterSilence resets that interval when a suspect's last activity is older than StaleAfter.
	// Every profile sets it; recordings from versions without it replay with their own rule.
	ReadAfterSilence bool `json:"read_after_silence,omitzero"`
	// ProbeCount is how many neighbours are asked at a time.
	ProbeCount int `json:"probe_count"`
	// ProbeFresh is how long an answered agent probe shows that the network path is up.
	ProbeFresh time.Duration `json:"probe_fresh"`
	// GossipLag is how long gossip may take to notice a dead host. If gossip still lists the host as alive
	// after that, this is a sign of life.
	GossipLag time.Duration `json:"gossip_lag"`
	// WaitForGossip delays the verdict failed until gossip no longer lists the host as alive.
	WaitForGossip bool `json:"wait_for_gossip"`
	// Stores is the number of configured stores; 0 means that there are none.
	Stores int `json:"stores"`
	// FenceWithoutStore lets a host be failed without any store and without
	// evidence of its disks.
	FenceWithoutStore bool `json:"fence_without_store"`
	// StartupGrace is how long after the start of the cluster no host is failed.
	StartupGrace time.Duration `json:"startup_grace"`
	// ProveInGrace lets a BMC prove a host off during that time. Every profile sets
	// it; recordings from versions without it replay with their own rule.
	ProveInGrace bool `json:"prove_in_grace,omitzero"`
	// MassFailureShare is the share of the hypervisors that may be in trouble at once, above 0 and at most
	// 1. One host is always allowed.
	MassFailureShare float64 `json:"mass_failure_share"`
	// MassFailureCalm is how long the number of hypervisors in trouble must stay within that share before
	// fencing resumes.
	MassFailureCalm time.Duration `json:"mass_failure_calm"`
	// FlapCount dropouts within FlapWindow put a host in quarantine.
	FlapCount  int           `json:"flap_count"`
	FlapWindow time.Duration `json:"flap_window"`
	// FlapCalm is how long a host in quarantine must be healthy without a break
	// before the quarantine ends.
	FlapCalm time.Duration `json:"flap_calm"`
	// HoldAlarm is how long a hold may last before it is marked as an alarm.
	HoldAlarm time.Duration `json:"hold_alarm"`
}

// maxFlapCount is the number of dropouts that are recorded per host.
const maxFlapCount = 16

// Normal returns the default settings, for one or more stores. They follow from measurements: gossip takes
// a stall of over 4 s for a failure and may need 13 s to report a real one, and an agent reports every 500
// ms.
func Normal() Config {
	return Config{
		SuspectAfter: time.Second, Silence: 8 * time.Second, Rounds: 3, Round: time.Second,
		HeartbeatInterval: time.Second, StaleAfter: 4 * time.Second,
		OffReadings: 2, OffGap: 300 * time.Millisecond, OffHeartbeatAge: 1.25, OffFresh: 10 * time.Second,
		PowerEvery: 2 * time.Second, ReadAfterSilence: true, ProbeCount: 3, ProbeFresh: 2 * time.Second,
		GossipLag: 15 * time.Second, WaitForGossip: true, Stores: 1,
		StartupGrace: 2 * time.Minute, ProveInGrace: true, MassFailureShare: 0.5, MassFailureCalm: 10 * time.Second,
		FlapCount: 3, FlapWindow: 10 * time.Minute, FlapCalm: 10 * time.Minute, HoldAlarm: time.Minute,
	}
}

// Fast returns settings for sites that accept more false suspicions. Heartbeats must be written every 500
// ms, and probes must end within 500 ms.
func Fast() Config {
	c := Normal()
	c.SuspectAfter = 600 * time.Millisecond
	c.Silence = 2500 * time.Millisecond
	c.Round = 500 * time.Millisecond
	c.HeartbeatInterval = 500 * time.Millisecond
	c.StaleAfter = 2 * time.Second
	c.PowerEvery = time.Second
	c.ProbeFresh = time.Second
	c.WaitForGossip = false
	c.StartupGrace = time.Minute
	return c
}

// Calm returns settings for slow or overloaded networks and storage.
func Calm() Config {
	c := Normal()
	c.SuspectAfter = 3 * time.Second
	c.Silence = 20 * time.Second
	c.Rounds = 5
	c.Round = 2 * time.Second
	c.HeartbeatInterval = 2 * time.Second
	c.StaleAfter = 10 * time.Second
	c.PowerEvery = 5 * time.Second
	c.ProbeFresh = 4 * time.Second
	c.GossipLag = 30 * time.Second
	c.OffFresh = 20 * time.Second
	c.OffGap = time.Second
	c.StartupGrace = 5 * time.Minute
	c.MassFailureCalm = 30 * time.Second
	return c
}

// Validate checks each setting and the relations between them, and returns all errors at once.
func (c Config) Validate() error {
	var errs []error
	check := func(ok bool, format string, args ...any) {
		if !ok {
			errs = append(errs, fmt.Errorf(format, args...))
		}
	}
	check(c.SuspectAfter > 0, "suspect after %v: must be above 0", c.SuspectAfter)
	check(c.Rounds >= 1, "rounds %d: must be at least 1", c.Rounds)
	check(c.Round > 0, "round %v: must be above 0", c.Round)
	check(c.HeartbeatInterval > 0, "heartbeat interval %v: must be above 0", c.HeartbeatInterval)
	check(c.StaleAfter >= 2*c.HeartbeatInterval, "heartbeat stale after %v: must be at least two intervals of %v", c.StaleAfter, c.HeartbeatInterval)
	check(c.Silence > c.SuspectAfter, "silence %v: must exceed suspect after %v", c.Silence, c.SuspectAfter)
	check(c.Silence >= c.StaleAfter+c.HeartbeatInterval, "silence %v: must be at least a stale heartbeat (%v) and one interval (%v)", c.Silence, c.StaleAfter, c.HeartbeatInterval)
	check(c.Rounds < 1 || c.Silence/time.Duration(c.Rounds) >= c.Round, "silence %v: must hold %d rounds of %v", c.Silence, c.Rounds, c.Round)
	check(c.OffReadings >= 2, "off readings %d: a proof needs at least 2", c.OffReadings)
	check(c.OffGap >= 300*time.Millisecond, "off gap %v: must be at least 300ms", c.OffGap)
	check(c.OffHeartbeatAge >= 1.25 && c.OffHeartbeatAge <= 100, "heartbeat age for a power-off proof %v: must be from 1.25 to 100 intervals", c.OffHeartbeatAge)
	check(c.OffFresh >= time.Duration(max(c.OffReadings, 1))*(c.OffGap+c.PowerEvery), "off fresh %v: must hold %d readings, %v and %v apart", c.OffFresh, c.OffReadings, c.OffGap, c.PowerEvery)
	check(c.PowerEvery >= c.OffGap, "power every %v: must be at least the off gap %v", c.PowerEvery, c.OffGap)
	check(c.ProbeCount >= 1, "probe count %d: must be at least 1", c.ProbeCount)
	check(c.ProbeFresh >= c.Round && c.ProbeFresh < c.Silence, "probe fresh %v: must be at least a round (%v) and below silence (%v)", c.ProbeFresh, c.Round, c.Silence)
	check(c.GossipLag >= c.Silence, "gossip lag %v: must be at least silence %v", c.GossipLag, c.Silence)
	check(c.Stores >= 0, "stores %d: must not be negative", c.Stores)
	check(c.StartupGrace >= 0, "start-up grace %v: must not be negative", c.StartupGrace)
	check(c.MassFailureShare > 0 && c.MassFailureShare <= 1, "mass-failure share %v: must be above 0 and at most 1", c.MassFailureShare)
	check(c.FlapCount >= 1 && c.FlapCount <= maxFlapCount, "flap count %d: must be from 1 to %d", c.FlapCount, maxFlapCount)
	check(c.MassFailureCalm >= 0, "mass-failure calm %v: must not be negative", c.MassFailureCalm)
	check(c.FlapCalm >= 0, "flap calm %v: must not be negative", c.FlapCalm)
	check(c.HoldAlarm > 0, "hold alarm %v: must be above 0", c.HoldAlarm)
	check(c.FlapWindow > 0, "flap window %v: must be above 0", c.FlapWindow)
	return errors.Join(errs...)
}

// MassFailureAllowed returns how many of n hypervisors may be in trouble at once without tripping the
// mass-failure limit.
func (c Config) MassFailureAllowed(n int) int {
	return max(1, int(math.Floor(c.MassFailureShare*float64(n)+1e-9)))
}
