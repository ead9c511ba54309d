package config

import (
	"time"

	"github.com/haven-ha/haven"
)

// Profile names a consistent set of timing defaults.
type Profile string

// The profiles.
const (
	// ProfileFast is for quiet, dedicated networks and stores.
	ProfileFast Profile = "fast"
	// ProfileNormal tolerates stalls of a second or two without a disruptive change of master, and stalls
	// of less than four seconds without a false suspicion by gossip.
	ProfileNormal Profile = "normal"
	// ProfileCalm is for loaded hosts and slow stores.
	ProfileCalm Profile = "calm"
)

// Default returns the defaults of a profile. Keys without a default, such as the cluster name and the
// hosts, are left empty.
func Default(p Profile) *Config {
	c := &Config{
		DataDir: "/var/lib/haven",
		Log:     Log{Level: "info", Format: "text"},
		Gossip:  Gossip{Port: 7946, PushPullInterval: 10 * time.Second, RejoinInterval: 5 * time.Second},
		API:     API{Port: 7947, Socket: "/run/haven/havend.sock"},
		Libvirt: Libvirt{Socket: "/run/libvirt/libvirt-sock"},
		Helper:  Helper{Port: helperPort},
		Detection: Detection{
			Profile: p, ProbeCount: 3, OffReadings: 2, MassFailureShare: 0.5, MassFailureCalm: 10 * time.Second,
			FlapCount: 3, FlapWindow: 10 * time.Minute, FlapCalm: 10 * time.Minute,
			DiskIdle: diskIdle, DiskRepeats: 3,
		},
		Fencing: Fencing{
			Action:        haven.ActionOff,
			Release:       ReleaseAuto,
			PulledPlug:    PlugRestart,
			Limit:         Limit{Count: 3, Window: time.Hour, PerHost: HostLimit{Window: time.Hour}},
			CheckInterval: time.Minute,
			VerifyTimeout: time.Minute,
			Devices:       map[string]Device{},
			Watchdog:      defaultWatchdog(),
			Kdump:         defaultKdump(),
		},
		Restart: Restart{Protect: "all", MaxStartsInFlight: 4, ReleaseNFSLocks: true, MaxStartsTotal: 64, MemoryReserveMiB: 512, MemoryOverheadMiB: 64, MemoryPercent: 100, HostFailures: 1, StartGuard: GuardEnforce, Admission: GuardWarn},

		Migration: Migration{PerHost: 2, Total: 8, Timeout: time.Hour, FailbackDelay: defaultFailbackDelay, FailbackMax: defaultFailbackMax, Rebalance: RebalanceSuggest},

		Response: defaultResponse(), Holds: Holds{AlarmAfter: time.Minute, RepeatEvery: 10 * time.Minute},

		Recorder: Recorder{Keep: 50, MaxMiB: 64},
		Notify:   defaultNotify(),
		Platform: defaultPlatform(),
		Hosts:    map[haven.HostID]Host{},
	}
	c.setTimes(p)
	return c
}

// diskIdle is the longest that a Linux guest delays a write: 30 s until a dirty page expires, plus the
// write-back interval of 5 s. The disk's cache mode does not affect it.
const diskIdle = 35 * time.Second

const (
	helperPort      = 8443 // with TLS
	helperPortPlain = 8080 // without TLS
)

func defaultDevice() Device {
	return Device{Port: 623, Timeout: 2 * time.Second, CipherSuite: "auto", Redfish: Redfish{Session: "session"}, Command: Command{
		Style: "arguments", ExitOff: 2, RunTimeout: 20 * time.Second, Proves: ProvesPower,
		Words: ActionNames{Off: "off", On: "on", Status: "status"},
	}}
}

// setTimes sets the timing defaults of a profile. The gossip and Raft values were chosen by simulating
// stalls and packet loss. Gossip marks a host dead after about multiplier × log10(hosts) × probe
// interval. A master that stalls for longer than its lease is replaced, which is harmless.
func (c *Config) setTimes(p Profile) {
	const ms, s = time.Millisecond, time.Second
	g, r, b, d := &c.Gossip, &c.Raft, &c.Heartbeat, &c.Detection
	switch p {
	case ProfileFast:
		g.ProbeInterval, g.ProbeTimeout, g.SuspicionMultiplier, g.Interval = 500*ms, 250*ms, 5, 100*ms
		r.Heartbeat, r.Election, r.Lease, r.Commit = 500*ms, 500*ms, 500*ms, 100*ms
		b.Interval, b.StaleAfter, b.IOTimeout = 500*ms, 2*s, 1*s
		d.ReportInterval, d.SuspectAfter, d.Silence = 250*ms, 600*ms, 2500*ms
		d.Rounds, d.RoundInterval, d.ProbeTimeout = 3, 500*ms, 500*ms
		d.OffReadingGap, d.StartUpGrace = 300*ms, time.Minute
	case ProfileCalm:
		g.ProbeInterval, g.ProbeTimeout, g.SuspicionMultiplier, g.Interval = 1*s, 500*ms, 6, 200*ms
		r.Heartbeat, r.Election, r.Lease, r.Commit = 2*s, 2*s, 1500*ms, 500*ms
		b.Interval, b.StaleAfter, b.IOTimeout = 2*s, 10*s, 5*s
		d.ReportInterval, d.SuspectAfter, d.Silence = 1*s, 3*s, 20*s
		d.Rounds, d.RoundInterval, d.ProbeTimeout = 5, 2*s, 2*s
		d.OffReadingGap, d.StartUpGrace, d.MassFailureCalm = 1*s, 5*time.Minute, 30*s
		c.Fencing.Watchdog.Silence = 20 * s
	case ProfileNormal:
		g.ProbeInterval, g.ProbeTimeout, g.SuspicionMultiplier, g.Interval = 1*s, 500*ms, 4, 200*ms
		r.Heartbeat, r.Election, r.Lease, r.Commit = 1*s, 1*s, 1*s, 200*ms
		b.Interval, b.StaleAfter, b.IOTimeout = 1*s, 4*s, 2*s
		d.ReportInterval, d.SuspectAfter, d.Silence = 500*ms, 1*s, 8*s
		d.Rounds, d.RoundInterval, d.ProbeTimeout = 3, 1*s, 1*s
		d.OffReadingGap, d.StartUpGrace = 300*ms, 2*time.Minute
	}
}
