package agent

import (
	"log/slog"

	"github.com/haven-ha/haven/internal/notify"
	"github.com/haven-ha/haven/internal/obs/prom"
)

// noticesDeps is what this package needs from the host and from other parts of the agent.
type noticesDeps struct {
	Log      *slog.Logger
	Metrics  *prom.Metrics
	Notifier Notifier

	Consensus *consensusNode
}

// noticesSender logs notices and sends notifications to operators.
type noticesSender struct {
	d *noticesDeps

	noticeCount *prom.Counter
	kinds       notify.Catalogue
}

// newNoticesPart returns the part without starting it. It does no I/O.
func newNoticesPart(d noticesDeps) *noticesSender {
	p := &noticesSender{d: &d}
	p.kinds, p.noticeCount = notify.NewCatalogue(), newNoticeCounter(d.Metrics)
	return p
}
