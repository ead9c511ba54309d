package recovery

import (
	"strings"
	"testing"
	"time"

	"github.com/haven-ha/haven"
)

func TestImagesOnTwoVolumesAreNoConflict(t *testing.T) {
	for name, ids := range map[string][2]string{
		"both name their volume":   {"f1:ocfs2:7:::a", "f1:ocfs2:7:::b"},
		"one names its volume":     {"f1:ocfs2:7:::", "f1:ocfs2:7:::b"},
		"neither names its volume": {"f1:gfs2:7:::", "f1:gfs2:7:::"},
	} {
		t.Run(name, func(t *testing.T) {
			w := newWriterWorld(t, haven.WritableDisk{Name: "/a/web.img", ID: ids[0]})
			w.addWriter("db", "b", haven.WritableDisk{Name: "/b/db.img", ID: ids[1]}, true)
			w.wantHold("", "")
			w.set(w.hosts["a"], w.web.ID, haven.VMShutOff, "crashed")
			w.run(time.Minute)
			w.wantHold("", "")
			if w.alarms > 0 {
				t.Errorf("%d alarms", w.alarms)
			}
		})
	}
}

func TestAmbiguousIdentityGivesNoDestructiveAdvice(t *testing.T) {
	for name, disks := range map[string][2]haven.WritableDisk{
		"one path, and no volume": {{Name: "/a/web.img", ID: "f1:ocfs2:7:::"}, {Name: "/a/web.img", ID: "f1:ocfs2:7:::b"}},
		"only an inode number":    {{Name: "/a/web.img", ID: "f1:fuse.moosefs:7:::"}, {Name: "/b/db.img", ID: "f1:fuse.moosefs:7:::"}},
		"two versions of NFS":     {{Name: "/a/web.img", ID: "f1:nfs:7:::h"}, {Name: "/b/db.img", ID: "f1:nfs4:7:::i"}},
	} {
		t.Run(name, func(t *testing.T) {
			w := newWriterWorld(t, disks[0])
			other := w.addWriter("db", "b", disks[1], true)
			wantComparison := func(reason string) {
				t.Helper()
				w.run(time.Minute)
				ivs := Interventions(w.state, w.input(), w.cfg)
				if w.web.Hold.Reason != reason || len(ivs) == 0 {
					t.Fatalf("the hold is %+v, with the interventions %+v; want %s", w.web.Hold, ivs, reason)
				}
				for _, iv := range ivs {
					if iv.Advice.Command != "virsh domblklist "+string(other) {
						t.Errorf("the advice for %s is %q", reason, iv.Advice)
					}
				}
			}
			wantComparison(haven.HoldRunsTwice)
			w.set(w.hosts["a"], w.web.ID, haven.VMShutOff, "crashed")
			wantComparison(haven.HoldDiskInUse)
			if err := CheckStart(w.state, w.input(), w.cfg, w.web, ""); err == nil || strings.Contains(err.Error(), "destroy") {
				t.Errorf("CheckStart() = %v, want a refusal that destroys nothing", err)
			}
		})
	}
}
