package sim_test

import (
	"slices"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/hostinfo/gueststatus"
	"github.com/haven-ha/haven/internal/testkit/world"
)

// The times of the check of guests. They count only while the guest's agent reaches a master.
const (
	// inUseAfter is how long traffic must have been steady until Haven must know it.
	inUseAfter = 6 * time.Minute
	// steadyPause is the longest pause of such traffic, and briefOutage the longest outage that does not end it.
	steadyPause = time.Minute
	briefOutage = 10 * time.Second
	// alarmEndsWithin is how long an alarm may last after traffic has reached the guest again.
	alarmEndsWithin = 30 * time.Second
	// slowestBoot is how long a guest may be silent after a start without being stuck.
	slowestBoot = 9 * time.Minute
)

// silenceShowsWithin is how long Haven may need to notice that traffic with such pauses has stopped. It leaves room
// for a boot, and for pauses that a recent boot has lengthened.
func silenceShowsWithin(pause time.Duration) time.Duration { return 3*time.Minute + 4*pause }

// conversation is traffic that would reach a guest from beyond its host if nothing cut it off.
type conversation struct {
	family    gueststatus.Family
	pause     time.Duration
	guestAsks bool
	// peerWorks is set unless the other end is a VM that is down, boots, is cut off or runs on the same host.
	peerWorks, peerCutOff bool
}

// guestMoment is the truth about a guest that executes.
type guestMoment struct {
	world.GuestTruth
	conversations []conversation
	supervised    bool // its agent reaches a master
}

func (m guestMoment) isCutOff(f gueststatus.Family) bool { return slices.Contains(m.CutOff, f) }

func (m guestMoment) flows(c conversation) bool {
	return m.Booted && c.peerWorks && !m.isCutOff(c.family)
}

// isUnreachable reports whether the guest is cut off from all its clients or, without any, from everything.
func (m guestMoment) isUnreachable() bool {
	if len(m.conversations) == 0 {
		return m.isCutOff(gueststatus.IPv4) && m.isCutOff(gueststatus.IPv6)
	}
	return !slices.ContainsFunc(m.conversations, func(c conversation) bool { return !m.isCutOff(c.family) })
}

func (m guestMoment) longestPause() (longest time.Duration) {
	for _, c := range m.conversations {
		longest = max(longest, c.pause)
	}
	return longest
}

// conversationsOf returns the traffic of a guest with its clients, and with the guests whose client it is.
func conversationsOf(
	id haven.VMID, guests map[haven.VMID]world.Guest, truths map[haven.VMID]world.GuestTruth,
) (all []conversation) {
	add := func(c world.Client, peer haven.VMID, guestAsks bool) {
		if c.Role == world.Listens {
			return
		}
		talk := conversation{family: c.Family(), pause: c.Every - c.For, guestAsks: guestAsks, peerWorks: true}
		if peer != "" {
			other := truths[peer]
			talk.peerCutOff = slices.Contains(other.CutOff, talk.family)
			talk.peerWorks = other.Booted && !talk.peerCutOff && other.Host != truths[id].Host
		}
		all = append(all, talk)
	}
	for server, g := range guests {
		for _, c := range g.Clients {
			if server == id {
				add(c, c.VM, c.Role == world.Answers)
			} else if c.VM == id {
				add(c, server, c.Role == world.Asks)
			}
		}
	}
	return all
}

// guestUse follows the traffic of one version of IP to a guest.
type guestUse struct {
	steadyFor, silentFor time.Duration
	inUse                bool
	// awaited is set from a move of a guest in use until it is reachable.
	awaited bool
}

// The ways in which a guest in use can be cut off.
const (
	afterMove      = "after a move"
	whileItTries   = "in place, while it keeps trying"
	whileItListens = "in place, where it only listens" // That may look like clients that have gone home.
)

// follow adds one second. If the guest is in use and cut off, it returns in which way.
func (u *guestUse) follow(m guestMoment, family gueststatus.Family) (cutOff string) {
	steady := slices.DeleteFunc(slices.Clone(m.conversations), func(c conversation) bool {
		return c.family != family || c.pause > steadyPause || !c.peerWorks
	})
	switch {
	case len(steady) == 0:
		*u = guestUse{}
	case !m.Booted:
	case !m.isCutOff(family):
		u.followTraffic(m.supervised)
	case u.awaited:
		return afterMove
	case !u.inUse:
		*u = guestUse{}
	case slices.ContainsFunc(steady, func(c conversation) bool { return c.guestAsks }):
		return whileItTries
	case u.silentFor < briefOutage:
		u.silentFor += time.Second
	default:
		*u = guestUse{}
		return whileItListens
	}
	return ""
}

func (u *guestUse) followTraffic(supervised bool) {
	u.awaited = false
	u.silentFor = 0
	u.steadyFor += time.Second
	if !supervised {
		u.steadyFor = 0
	}
	u.inUse = u.inUse || u.steadyFor >= inUseAfter
}

// guestRecord is the true past of a guest, and what follows from it for Haven's status.
type guestRecord struct {
	host haven.HostID
	// now is valid while executes is set.
	now      guestMoment
	executes bool
	uses     map[gueststatus.Family]*guestUse
	bootsFor time.Duration

	// cutOff is how it is cut off although it is in use, or empty.
	cutOff string
	// unreportedFor is how long an alarm has been due and missing, and unreachableFor how long nothing could reach it.
	unreportedFor, unreachableFor time.Duration
	// mayFail has the reasons for which the status may say that it does not work. wellFor is how long Haven has been
	// able to see that they are over.
	mayFail map[gueststatus.Reason]bool
	wellFor time.Duration
	// lostClient is set while its only client is away, and pinged if it has answered a ping since it last had trouble.
	lostClient, pinged bool

	// correcting and rolling describe the latest migration that was begun.
	correcting, rolling bool
	// corrections counts the migrations for its traffic since its latest other move.
	corrections int
	movedByRoll bool
}

func newGuestRecord() *guestRecord {
	return &guestRecord{
		uses:    map[gueststatus.Family]*guestUse{gueststatus.IPv4: {}, gueststatus.IPv6: {}},
		mayFail: map[gueststatus.Reason]bool{},
	}
}

func (r *guestRecord) inUse() bool {
	return r.uses[gueststatus.IPv4].inUse || r.uses[gueststatus.IPv6].inUse
}

// arrives records that the guest begins to run on a host.
func (r *guestRecord) arrives(host haven.HostID, how world.How) {
	migrated := how == world.ByMigration
	r.host = host
	r.unreportedFor = 0
	r.unreachableFor = 0
	r.wellFor = 0
	for _, u := range r.uses {
		u.steadyFor = 0
		u.awaited = u.inUse && (migrated || how == world.ByOrder)
	}
	if migrated && r.correcting {
		r.corrections++
	} else {
		r.corrections = 0
		r.movedByRoll = migrated && r.rolling
	}
	if !migrated {
		r.bootsFor = 0
	}
	if r.lostClient {
		r.allow(gueststatus.CutOff, gueststatus.SendsNone)
	}
}

func (r *guestRecord) allow(reasons ...gueststatus.Reason) {
	r.wellFor = 0
	r.pinged = false
	for _, reason := range reasons {
		r.mayFail[reason] = true
	}
}

// follow adds one second in which the guest executes.
func (r *guestRecord) follow(m guestMoment) {
	r.now = m
	r.cutOff = ""
	for _, family := range []gueststatus.Family{gueststatus.IPv6, gueststatus.IPv4} {
		if how := r.uses[family].follow(m, family); how != "" {
			r.cutOff = how
		}
	}
	r.bootsFor = lasted(r.bootsFor, !m.Booted)
	r.unreportedFor = lasted(r.unreportedFor, m.supervised && r.needsAlarm())
	r.unreachableFor = lasted(r.unreachableFor, m.isUnreachable())
	r.followCauses(m)
}

func (r *guestRecord) needsAlarm() bool {
	return r.now.Detached || r.cutOff == afterMove || r.cutOff == whileItTries
}

// followCauses keeps mayFail. An alarm may outlast its cause until traffic has shown that the guest works.
func (r *guestRecord) followCauses(m guestMoment) {
	if m.Detached {
		r.allow(gueststatus.Detached)
	}
	if r.bootsFor > slowestBoot {
		r.allow(gueststatus.SendsNone)
	}
	if slices.ContainsFunc(m.conversations, func(c conversation) bool { return m.isCutOff(c.family) || c.peerCutOff }) {
		r.allow(gueststatus.CutOff, gueststatus.SendsNone)
	}
	allFlow := !r.lostClient && !slices.ContainsFunc(m.conversations, func(c conversation) bool { return !m.flows(c) })
	r.wellFor = lasted(r.wellFor, m.supervised && m.Booted && (allFlow || r.pinged))
	if r.wellFor > alarmEndsWithin+m.longestPause() {
		clear(r.mayFail)
	}
}

// lasted adds a second to the time for which something has held, or returns 0 if it no longer does.
func lasted(before time.Duration, holds bool) time.Duration {
	if !holds {
		return 0
	}
	return before + time.Second
}
