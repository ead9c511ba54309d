package failover

import (
	"slices"
	"time"

	"github.com/haven-ha/haven/internal/client"
)

// WithoutMasterBecause is like WithoutMaster, but replaces the general problem "no master can be reached" with the
// given causes, if there are any. Blocking problems of the agent's own host stay first in the list, because they
// may have led to those causes.
func WithoutMasterBecause(now time.Time, self Host, causes []client.ReadinessProblem) client.Readiness {
	r := WithoutMaster(now, self)
	if len(causes) == 0 {
		return r
	}
	i := slices.IndexFunc(r.Problems, func(p client.ReadinessProblem) bool { return p.Cause == client.CauseNoMaster })
	r.Problems = slices.Replace(r.Problems, i, i+1, causes...)
	r.State, r.Summary = summarize(r.Problems, true)
	return r
}
