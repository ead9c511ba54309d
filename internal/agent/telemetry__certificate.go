package agent

import (
	"context"
	"time"

	"github.com/haven-ha/haven/internal/notify"
)

// certificateEvery is how often an agent looks when its certificate ends.
const certificateEvery = time.Hour

// watchCertificate tells people in time that this host's certificate ends: with it the
// host falls out of the cluster. Whoever is to be told is reminded once a day.
func (a *Agent) watchCertificate(ctx context.Context) {
	tick := time.NewTicker(certificateEvery)
	defer tick.Stop()
	told := ""
	for {
		now := time.Now()
		today := now.UTC().Format(time.DateOnly)
		end := a.d.Credentials.NotAfter()
		if text := endingCertificate(a.d.Host, end, now); text != "" && told != today {
			told = today
			a.log.Warn("the certificate of this host ends soon", "not_after", end)
			a.notify(notify.Event{
				Kind: notify.KindCertificateEnds, Host: a.d.Host, Text: text, ID: notify.NewID(notify.KindCertificateEnds, string(a.d.Host), today),
			})
		}
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
	}
}
