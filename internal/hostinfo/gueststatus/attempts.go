package gueststatus

import "time"

// A guest tries in vain if it makes attemptsInVain attempts at a steady pace, and nothing comes back. A guest behind a
// firewall that drops IP still answers its client's ARP probes, which come every 20 to 50 s. TCP's retransmissions to
// a client that has left do not qualify, because their pauses double: 26, 52 and 104 s.
const (
	attemptsInVain  = 4
	minAttemptPause = 15 * time.Second // closer frames are one attempt
	maxAttemptPause = 65 * time.Second
	// closingTime is the beginning of a silence, in which every guest may still finish its exchanges.
	closingTime = 30 * time.Second
)

const (
	// suspectFor is how long after a flow's patience the attempts may take to become an alarm.
	suspectFor = 5 * time.Minute
	// givesUpAfter is the time without an attempt that ends the alarm.
	givesUpAfter = 200 * time.Second
	// oneWayFor is how long Haven remembers that a guest sends without answers. It spans a busy working day.
	oneWayFor = 48 * time.Hour
)

// attempts finds out whether a guest that has stayed in place keeps trying in vain while one of its flows is silent.
type attempts struct {
	// armed is set if the present silence has followed steady traffic. Only then can the attempts raise an alarm.
	armed bool
	// count is the number of attempts at a steady pace, and sinceCounted the time since the last of them.
	count        int
	sinceCounted time.Duration
	// sinceLast is the time since the latest frame of any attempt, or since the silence began.
	sinceLast time.Duration
	// cutOff is the alarm. alarmed is set if it has been raised in the present silence.
	cutOff  bool
	alarmed bool

	// oneWay is set if the guest has tried in vain while it had no steady traffic, so that its attempts prove nothing.
	// oneWayAge is the time since it last did so, or since the watch began.
	oneWay    bool
	oneWayAge time.Duration
}

// restart forgets the attempts, because they were answered or have a known cause.
func (a *attempts) restart(armed bool) {
	*a = attempts{armed: armed, oneWay: a.oneWay, oneWayAge: a.oneWayAge}
}

func (a *attempts) pass(elapsed time.Duration) {
	a.sinceCounted += elapsed
	a.sinceLast += elapsed
	a.oneWayAge += elapsed
	if a.sinceLast > maxAttemptPause {
		a.count = 0
	}
}

func (a *attempts) isOneWay() bool { return a.oneWay && a.oneWayAge < oneWayFor }

// suspicious reports whether the guest has just tried, and further attempts may raise an alarm.
func (a *attempts) suspicious() bool { return a.armed && !a.isOneWay() && a.sinceLast < minPatience }

// undecided reports whether the guest's next attempt may still come in time to count towards an alarm.
func (a *attempts) undecided() bool {
	return a.armed && !a.isOneWay() && a.sinceLast < minAttemptPause+maxAttemptPause
}

// miss records a sample without traffic. The other arguments describe the flow.
func (a *attempts) miss(tried bool, silence, patience time.Duration, inUse bool) {
	if tried && silence > minAttemptPause {
		a.sinceLast = 0
	}
	isNewAttempt := tried && silence > closingTime && (a.count == 0 || a.sinceCounted >= minAttemptPause)
	if isNewAttempt {
		a.count++
		a.sinceCounted = 0
	}
	if silence > patience+suspectFor && !a.alarmed {
		a.armed = false
	}
	switch {
	case a.cutOff:
		a.cutOff = a.sinceLast < givesUpAfter
	case !tried, a.count < attemptsInVain, silence < patience:
	case a.armed && !a.isOneWay():
		a.cutOff = true
		a.alarmed = true
	case !inUse:
		a.oneWay = true
		a.oneWayAge = 0
	}
}
