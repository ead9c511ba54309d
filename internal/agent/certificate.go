package agent

import (
	"context"
	"fmt"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/notify"
	"github.com/haven-ha/haven/internal/pki"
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

// endingCertificate says that a host's certificate ends soon; empty when it does not.
func endingCertificate(host haven.HostID, end, now time.Time) string {
	left := end.Sub(now)
	day := end.UTC().Format(time.DateOnly)
	switch {
	case end.IsZero() || left > pki.EndsSoon:
		return ""
	case left <= 0:
		return fmt.Sprintf("the certificate of %s ended on %s: 'haven pki renew'", host, day)
	}
	return fmt.Sprintf("the certificate of %s ends on %s, in %d days: 'haven pki renew'", host, day, left/(24*time.Hour))
}

// endingCertificates names the hosts whose certificates end soon, as their agents tell.
func (a *Agent) endingCertificates(now time.Time) (all []string) {
	for _, id := range a.hostIDs() {
		end := time.Time{}
		if rep := a.ev.reportOf(id); rep != nil {
			end = rep.CertificateEnds
		} else if id == a.d.Host {
			end = a.d.Credentials.NotAfter()
		}
		if text := endingCertificate(id, end, now); text != "" {
			all = append(all, text)
		}
	}
	return all
}
