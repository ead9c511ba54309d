package hostcheck

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/hostinfo/overlaysearch"
	"github.com/haven-ha/haven/internal/hostinfo/storagewatch"
)

func TestSlowSearchIsNotedAndRulesNoHostOut(t *testing.T) {
	s, _ := cluster(overlayOnBase(), "a", "b")
	var sv Survey
	now := time.Unix(1, 0)
	answer(&sv, now, s, map[haven.HostID]haven.Tri{"b": haven.Yes})
	assess := func(answered bool, folders ...storagewatch.Folder) Assessment {
		for _, q := range sv.StorageQuestions(now, s, position(s), nil, nil) {
			sv.RecordStorage(q, []storagewatch.Result{{State: storagewatch.OK, Folders: folders}}, answered)
		}
		return sv.Assess(s, position(s), nil)["1"]
	}
	assess(true)
	top := storagewatch.Folder{Path: "/top", Outlook: overlaysearch.TooSlow}
	a := assess(true, top, storagewatch.Folder{Path: "/base", Outlook: overlaysearch.TooSlow})
	if a.State != client.FailoverReady || !slices.Equal(a.Searches, []SearchProblem{{"b", top}}) {
		t.Errorf("assessed as %+v", a)
	}
	if notes := a.notes(); len(notes) != 1 || !strings.Contains(notes[0], "on b it starts about 3 s later, and the search for newer overlays in /top") {
		t.Errorf("the plan has the notes %q", notes)
	}
	if a = assess(false); len(a.Searches) != 1 {
		t.Errorf("without an answer: %+v", a.Searches)
	}
	if a = assess(true); len(a.Searches) != 0 {
		t.Errorf("after the fix: %+v", a.Searches)
	}
}
