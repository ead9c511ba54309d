package telemetry

import (
	"context"
	"time"

	"github.com/haven-ha/haven/internal/agent/operator/views"
	"github.com/haven-ha/haven/internal/notify"
)

// certificateEvery is the interval between checks of the certificate's expiry.
const certificateEvery = time.Hour

// RunCertificateWatch warns before this host's certificate expires, which would drop the host from
// the cluster. The notification is repeated once a day.
func (mt *Metrics) RunCertificateWatch(ctx context.Context) {
	tick := time.NewTicker(certificateEvery)
	defer tick.Stop()
	warnedOn := ""
	for {
		now := time.Now()
		today := now.UTC().Format(time.DateOnly)
		end := mt.d.Credentials.NotAfter()
		if text := views.CertificateWarning(mt.d.Host, end, now); text != "" && warnedOn != today {
			warnedOn = today
			mt.d.Log.Warn("this host's certificate expires soon", "not_after", end)
			mt.d.Notices.Notify(notify.Event{
				Kind: notify.KindCertificateExpires, Host: mt.d.Host, Text: text, ID: notify.NewID(notify.KindCertificateExpires, string(mt.d.Host), today),
			})
		}
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
	}
}
