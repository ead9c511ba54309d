package revision

import (
	"os"
	"regexp"
	"strings"
	"testing"

	"github.com/haven-ha/haven/internal/api/peer"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/testkit/must"
	"github.com/haven-ha/haven/vmrestart/libvirt"
)

func TestHandStartNeedsTheNewestDisks(t *testing.T) {
	const snapshot, commit = "a.img a.1>a.img", "a.img a.1>a.img a.img"
	confirmed, home := peer.LastRun{Confirmed: true}, peer.LastRun{Confirmed: true, OwnDefinitionCounts: true}
	for name, tt := range map[string]struct {
		images, recorded, seen, abandoned, start string
		last                                     peer.LastRun
		advised                                  string // the disks of the advised definition, if the start is refused
	}{
		"the same disks":             {images: snapshot, recorded: "a.1", start: "a.1"},
		"the same by another name":   {images: snapshot, recorded: "a.1", start: "link", last: peer.LastRun{SameDisks: true, Confirmed: true}},
		"the base of a snapshot":     {images: snapshot, recorded: "a.1", start: "a.img", last: confirmed, advised: "a.1"},
		"an interrupted commit":      {images: commit, recorded: "a.1", start: "a.img", last: confirmed, advised: "a.1"},
		"a committed overlay":        {images: commit, recorded: "a.img", start: "a.1", last: confirmed, advised: "a.img"},
		"a missing disk":             {images: "a.img b.img", recorded: "a.img b.img", start: "a.img", last: confirmed, advised: "a.img b.img"},
		"a snapshot in a heartbeat":  {images: snapshot, recorded: "a.img", seen: "a.1", start: "a.img", advised: "a.1"},
		"an unreported snapshot":     {images: snapshot, recorded: "a.img", start: "a.img", advised: "a.1"},
		"two unreported snapshots":   {images: snapshot + " a.2>a.1", recorded: "a.img", start: "a.1", advised: "a.2"},
		"an offline snapshot here":   {images: snapshot, recorded: "a.img", start: "a.1", last: confirmed},
		"a discarded overlay":        {images: snapshot, recorded: "a.img", start: "a.img", last: confirmed},
		"an edit or revert at home":  {images: snapshot, recorded: "a.1", start: "a.img", last: home},
		"left over from a migration": {images: snapshot, recorded: "a.1", abandoned: "a.img", start: "a.img", last: home, advised: "a.1"},
	} {
		t.Run(name, func(t *testing.T) {
			p, h := newPool(t, strings.Fields(tt.images)...)
			recorded, err := new(ledger.Packer).Pack(p.xml(1, tt.recorded))
			must.NoError(p.t, err)
			last := tt.last
			last.Definition, last.Disks, last.Abandoned = recorded, p.sum(tt.recorded), p.sum(tt.abandoned)
			if tt.seen != "" {
				last.Disks = p.sum(tt.seen)
			}
			err = h.CheckHandStart(t.Context(), p.xml(2, tt.start), last, "virsh start db", foreignImages())
			if tt.advised == "" {
				must.NoError(p.t, err)
				return
			}
			if err == nil {
				t.Fatal("the start is allowed")
			}
			file := regexp.MustCompile(`run: virsh define (\S+) && virsh start db$`).FindStringSubmatch(err.Error())
			if file == nil {
				t.Fatalf("no command in %q", err)
			}
			advised, err := os.ReadFile(file[1])
			must.NoError(p.t, err)
			if diskSum(advised) != p.sum(tt.advised) {
				t.Errorf("the advised definition is %s, want the disks %s", advised, tt.advised)
			}
			must.NoError(p.t, h.CheckHandStart(t.Context(), advised, last, "virsh start db", foreignImages()))
		})
	}
}

func TestOnlyReplacedImagesCountAsAbandoned(t *testing.T) {
	p := &pool{t: t, dir: "/srv"}
	for name, tt := range map[string]struct {
		stored, running string
		abandoned       bool
	}{
		"the same disks":  {"a.img", "a.img", false},
		"a snapshot":      {"a.img", "a.1", true},
		"a replaced disk": {"a.img b.img", "a.img c.img", true},
		"an attached one": {"a.img", "a.img b.img", false},
		"a detached one":  {"a.img b.img", "a.img", false},
	} {
		stored := p.xml(1, tt.stored)
		if got := abandonedSum(stored, libvirt.WithPersistent(p.xml(1, tt.running), stored)); (got == p.sum(tt.stored)) != tt.abandoned {
			t.Errorf("%s: the abandoned disks have the checksum %d", name, got)
		}
	}
}

func TestHandStartAfterAnUnreportedLiveChange(t *testing.T) {
	p, h := newPool(t, "a.img", "b.img")
	recorded, err := new(ledger.Packer).Pack(p.xml(1, "a.img"))
	must.NoError(t, err)
	last := peer.LastRun{Definition: recorded, Disks: p.sum("b.img"), Abandoned: p.sum("a.img"), Confirmed: true, OwnDefinitionCounts: true}
	err = h.CheckHandStart(t.Context(), p.xml(2, "a.img"), last, "virsh start db", foreignImages())
	if err == nil || !strings.Contains(err.Error(), "virsh edit") {
		t.Errorf("the start from the old disk: %v", err)
	}
	must.NoError(t, h.CheckHandStart(t.Context(), p.xml(2, "b.img"), last, "virsh start db", foreignImages()))
}
