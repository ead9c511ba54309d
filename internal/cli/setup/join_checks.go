package setup

import (
	"context"
	"slices"
	"strings"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/api/enroll"
	"github.com/haven-ha/haven/internal/config"
	"github.com/haven-ha/haven/internal/explain/doctor"
)

// How far a joining host's clock may be from the master's.
const (
	clockWarning = 5 * time.Second
	clockLimit   = time.Minute
)

// check finds out whether this host could run with the cluster's settings.
func (j *joining) check(ctx context.Context, p enroll.Preview) error {
	f := findings{ignore: j.Ignore}
	f.checkClockOffset(j.Now().Sub(p.Time))
	j.Progress("Checking this host.")
	var cfg *config.Config
	seen, err := j.examine(ctx, func(staged layout) (err error) {
		cfg, err = j.stage(staged, p)
		return err
	})
	if err != nil {
		return err
	}
	facts := &seen.Facts[0]
	f.checkMachine(facts)
	f.checkGossipPort(facts.Reach, cfg.Gossip.Port)
	if p.Role != haven.RoleWitness {
		for _, s := range cfg.Heartbeat.Stores {
			j.checkSharedStore(ctx, &f, cfg, s)
		}
	}
	f.checkFenceDevices(p)
	j.checkWatchdog(&f, cfg, facts.Watchdog)
	f.virtualLease(cfg, j.Token.Host, facts)
	for _, program := range cfg.DisallowedPrograms() {
		f.warn("This host will not run %s (%s) until it is in allowed_programs in %s.", strings.Join(program.Argv, " "), program.Key, j.config)
	}
	j.result.Warnings = f.warnings
	return f.err()
}

// stage writes and loads the configuration that this host would have, without its keys.
func (j *joining) stage(l layout, p enroll.Preview) (*config.Config, error) {
	if err := writeFile(config.CachePath(l.dataDir), p.Cache, 0o600); err != nil {
		return nil, err
	}
	cache, err := config.ReadCache(l.dataDir)
	if err != nil {
		return nil, err
	}
	// The helper has a password if it has a user.
	m := hostMaterial{cluster: p.Cluster, peers: j.Token.Addresses, helperPassword: []byte(cache.Settings["helper.username"])}
	if err := writeFile(l.config, j.localConfig(l, m), 0o644); err != nil {
		return nil, err
	}
	return config.Load(l.config, j.ConfigOptions...)
}

func (f *findings) checkClockOffset(ahead time.Duration) {
	side := "ahead of"
	if ahead < 0 {
		side = "behind"
	}
	switch off := ahead.Abs().Round(time.Second); {
	case off > clockLimit:
		f.fail(checkClock, "this host's clock is %s %s the master's; set up chrony or systemd-timesyncd", off, side)
	case off > clockWarning:
		f.warn("This host's clock is %s %s the master's. Set up chrony or systemd-timesyncd.", off, side)
	}
}

// checkGossipPort fails if no member's gossip port can be reached. The API port has answered already.
func (f *findings) checkGossipPort(reach []doctor.Reach, port int) {
	if len(reach) > 0 && !slices.ContainsFunc(reach, func(r doctor.Reach) bool { return r.GossipTCP == doctor.AnswerOpen }) {
		f.fail(checkNetwork, "no member answers on port %d; open it for TCP and UDP in the firewall of every host", port)
	}
}

// checkFenceDevices checks the master's tests of this host's fence devices.
func (f *findings) checkFenceDevices(p enroll.Preview) {
	for _, d := range p.Devices {
		switch {
		case d.Error != "":
			f.fail(checkBMC, "the master cannot use device %s: %s. Correct it, or repeat 'haven host add %s' with other values", d.Device, d.Error, p.Host)
		case d.Power == string(haven.PowerOff):
			f.fail(checkBMC, "device %s reports that its host is off, so it belongs to another host. Repeat 'haven host add %s' with the right address", d.Device, p.Host)
		}
	}
}
