package failover

import (
	"slices"
	"time"

	"github.com/haven-ha/haven/internal/client"
)

// WithoutMasterBecause is WithoutMaster for an agent that may know why it has no master. The
// causes come after what blocks on its own host, which may have led to them.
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
