package notices

import (
	"sync"

	"github.com/haven-ha/haven/internal/obs/prom"
)

// Meter counts sent, failed and dropped notifications, by target.
type Meter struct {
	sent, failed, dropped *prom.Counter
	queued                *prom.Gauge

	mu          sync.Mutex
	lastDropped map[string]uint64
}

// NewMeter registers the metrics of notifications.
func NewMeter(m *prom.Metrics) *Meter {
	return &Meter{
		sent:        m.Counter("notifications_sent_total", "Notifications delivered, by target.", "target"),
		failed:      m.Counter("notifications_failed_total", "Failed attempts to send a notification, by target.", "target"),
		dropped:     m.Counter("notifications_dropped_total", "Events that were dropped and never sent, by target.", "target"),
		queued:      m.Gauge("notifications_queued", "Events that wait to be sent, by target.", "target"),
		lastDropped: map[string]uint64{},
	}
}

// Sent counts a delivered notification.
func (n *Meter) Sent(target string) { n.sent.Inc(target) }

// Failed counts a failed attempt.
func (n *Meter) Failed(target string) { n.failed.Inc(target) }

// Queued records the state of a target's queue.
func (n *Meter) Queued(target string, waiting int, dropped uint64) {
	n.queued.Set(float64(waiting), target)
	n.mu.Lock()
	defer n.mu.Unlock()
	n.dropped.Add(float64(dropped-min(dropped, n.lastDropped[target])), target) // A target that is added again counts from 0.
	n.lastDropped[target] = dropped
}

// newNoticeCounter registers the metric that counts notices.
func newNoticeCounter(m *prom.Metrics) *prom.Counter {
	return m.Counter("notices_total", "Notices raised by the master, by kind.", "kind")
}
