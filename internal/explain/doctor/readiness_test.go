package doctor

import (
	"slices"
	"testing"

	"github.com/haven-ha/haven/internal/client"
)

func TestBlockingReadinessFailsTheExamination(t *testing.T) {
	for level, fails := range map[client.ProblemLevel]bool{client.LevelBlocking: true, client.LevelPending: false, client.LevelWarning: false} {
		r := Examine(Collected{Cluster: Cluster{Readiness: &client.Readiness{Problems: []client.ReadinessProblem{{Level: level, Detail: "fencing is off"}}}}})
		if got := slices.ContainsFunc(r.Findings, func(f Finding) bool { return f.Check == "failover" && f.Weight == Fail }); got != fails {
			t.Errorf("%s: fails is %v, want %v: %+v", level, got, fails, r.Findings)
		}
	}
}
