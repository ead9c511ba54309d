package notify

import (
	"slices"
	"time"
)

// pace is the state of a rate limit and of a retry delay.
type pace struct {
	attempts []time.Time // within the last minute, oldest first
	failures int         // consecutive failed deliveries
	retryAt  time.Time
}

// allowance returns how many attempts the rate limit has left, and the earliest time for the next one.
func (p *pace) allowance(now time.Time, perMinute int) (left int, due time.Time) {
	p.forgetOldAttempts(now)
	left = perMinute - len(p.attempts)
	if left > 0 {
		return left, p.retryAt
	}
	free := p.attempts[len(p.attempts)-perMinute].Add(time.Minute)
	if free.After(p.retryAt) {
		return 0, free
	}
	return 0, p.retryAt
}

func (p *pace) forgetOldAttempts(now time.Time) {
	p.attempts = slices.DeleteFunc(p.attempts, func(at time.Time) bool { return now.Sub(at) >= time.Minute })
}

func (p *pace) attempted(now time.Time) {
	p.forgetOldAttempts(now)
	p.attempts = append(p.attempts, now)
}

func (p *pace) succeeded() { p.failures, p.retryAt = 0, time.Time{} }

func (p *pace) failed(now time.Time, l Limits) {
	pause := l.FirstPause
	for range min(p.failures, 30) {
		pause = min(2*pause, l.MaxPause)
	}
	p.failures++
	p.retryAt = now.Add(pause)
}
