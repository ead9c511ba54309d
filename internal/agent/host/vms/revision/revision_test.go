package revision

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/api/peer"
	"github.com/haven-ha/haven/internal/hostinfo/overlaysearch"
	"github.com/haven-ha/haven/internal/sys/imagechain"
	"github.com/haven-ha/haven/internal/sys/imagelock"
	"github.com/haven-ha/haven/internal/testkit/must"
	"github.com/haven-ha/haven/vmrestart"
	"github.com/haven-ha/haven/vmrestart/libvirt"
)

const vmID = "11111111-2222-4333-8444-555555555555"

// pool is a host with a directory of real images. Those that end in .img are raw, and the others qcow2.
type pool struct {
	libvirt.Hypervisor
	t      *testing.T
	dir    string
	source libvirt.Source
	clock  time.Time
	// listings counts the reads of a directory, which fail with listErr.
	listings int
	listErr  error
}

func newPool(t *testing.T, images ...string) (*pool, Host) {
	if _, err := exec.LookPath("qemu-img"); err != nil {
		t.Skip("needs qemu-img")
	}
	p := &pool{AsideDir: t.TempDir(), t: t, dir: t.TempDir(), clock: time.Now()}
	p.write(images...)
	noDisks := func(context.Context, []byte) ([]haven.WritableDisk, error) { return nil, nil }
	return p, Host{ID: "h1", Hypervisor: p, Images: p, Overlays: overlaysearch.New(p), Needs: p, WritableDisks: noDisks, Uptime: func() time.Duration { return time.Hour }, Log: slog.New(slog.DiscardHandler)}
}

func (p *pool) Source(context.Context, haven.VMID) (libvirt.Source, error) { return p.source, nil }

func (p *pool) ReadImageChain(_ context.Context, path, format string) (imagechain.Chain, error) {
	return imagechain.Read(path, format)
}

func (p *pool) ListImages(_ context.Context, dir string) ([]string, error) {
	p.listings++
	if p.listErr != nil {
		return nil, p.listErr
	}
	return imagechain.List(dir)
}

func (p *pool) ExamineImages(_ context.Context, b imagechain.Batch) (imagechain.Findings, error) {
	return imagechain.Examine(imagechain.System{}, b), nil
}

func (p *pool) ReadImageUsage(_ context.Context, path string) (imagelock.Usage, error) {
	return imagelock.UsageOf(path)
}

func (p *pool) Of(_ context.Context, xml []byte) (needs []haven.Need, err error) {
	paths, err := libvirt.DiskPaths(xml)
	for _, path := range paths {
		needs = append(needs, haven.Need{Kind: haven.NeedDisk, Name: path, Value: "here"})
	}
	return needs, err
}

func formatOf(name string) string {
	if strings.HasSuffix(name, ".img") {
		return "raw"
	}
	return "qcow2"
}

// write creates or modifies images in this order. "a>b" is an overlay a of b. One named *.empty gets no data.
func (p *pool) write(images ...string) {
	for _, image := range images {
		name, backing, _ := strings.Cut(image, ">")
		path := filepath.Join(p.dir, name)
		if _, err := os.Stat(path); err != nil {
			args := []string{"create", "-f", formatOf(name)}
			if backing != "" {
				args = append(args, "-b", backing, "-F", formatOf(backing))
			}
			must.NoError(p.t, exec.Command("qemu-img", append(args, path, "1M")...).Run())
			if !strings.HasSuffix(name, ".empty") {
				must.NoError(p.t, exec.Command("qemu-io", "-f", formatOf(name), "-c", "write 0 512", path).Run())
			}
		}
		p.clock = p.clock.Add(time.Second)
		must.NoError(p.t, os.Chtimes(path, p.clock, p.clock))
	}
}

// xml returns a definition with these disks, which are separated by spaces.
func (p *pool) xml(memory int, disks string) []byte {
	xml := fmt.Appendf(nil, "<domain><name>db</name><uuid>%s</uuid><memory unit='MiB'>%d</memory><devices>", vmID, memory)
	for i, name := range strings.Fields(disks) {
		xml = fmt.Appendf(xml, "<disk type='file' device='disk'><driver type='%s'/><source file='%s/%s'/><target dev='vd%c'/></disk>", formatOf(name), p.dir, name, 'a'+i)
	}
	return append(xml, "</devices></domain>"...)
}

func (p *pool) sum(disks string) haven.DiskSum {
	drives, err := libvirt.Drives(p.xml(1, disks))
	must.NoError(p.t, err)
	return libvirt.DiskSum(drives)
}

// record returns what the ledger has of a VM that runs with these disks.
func (p *pool) record(h Host, live, stored string) (q peer.ReviseRequest) {
	q.VM, q.XML = vmID, p.xml(1, live)
	if p.source.XML = q.XML; stored != "" {
		p.source.Stored = p.xml(1, stored)
	}
	var err error
	q.Facts.Source, err = h.Describe(p.t.Context(), haven.VMInfo{ID: vmID, State: haven.VMRunning}, q.XML)
	must.NoError(p.t, err)
	return q
}

// Ledgers and heartbeats store the checksum.
func TestDiskSumIsStable(t *testing.T) {
	if got := (&pool{t: t, dir: "/srv"}).sum("b.img a.img"); got != 0xd5a363c1 {
		t.Errorf("the checksum is %#x", got)
	}
}

func TestStartIsRefusedIfANewerImageExists(t *testing.T) {
	for name, tt := range map[string]struct {
		before, disk, after string // images written before and after the definition was recorded
		home                bool
		newer               string
	}{
		"other images":                  {"a.img b.img", "a.img", "b.1>b.img a.2", false, ""},
		"a snapshot":                    {"a.img", "a.img", "any-name>a.img", true, "any-name"},
		"two snapshots":                 {"a.img", "a.img", "a.1>a.img a.img a.2>a.1", false, "a.2"},
		"a transient clone":             {"a.img", "a.img", "a.img.TRANSIENT-web>a.img", false, ""},
		"an old overlay":                {"a.img", "a.img", "a.1>a.img a.img", false, ""},
		"a leftover beside an idle VM":  {"a.img a.1>a.img", "a.img", "", false, ""},
		"a leftover that is used again": {"a.img a.1>a.img", "a.img", "a.1", false, "a.1"},
		"another clone of its template": {"t.img a.1>t.img", "a.1", "b.1>t.img", false, ""},
		"a commit":                      {"a.img a.1>a.img", "a.1", "a.img", false, "a.img"},
		"an interrupted commit at home": {"a.img a.1>a.img", "a.1", "a.img", true, ""},
		"an overlay without data":       {"a.img a.empty>a.img", "a.empty", "a.img", false, ""},
		"a disk that a hook provides":   {"", "a.img", "", false, ""},
	} {
		t.Run(name, func(t *testing.T) {
			p, h := newPool(t, strings.Fields(tt.before)...)
			q := p.record(h, tt.disk, tt.disk)
			p.write(strings.Fields(tt.after)...)
			_, err := h.CheckDisks(t.Context(), haven.Order{VM: vmID, Name: "db"}, q.XML, peer.DiskCheck{Unused: q.Facts.Source.Unused, RanFromLocalDefinition: tt.home}, foreignImages())
			if tt.newer == "" {
				must.NoError(p.t, err)
				return
			}
			files, _ := filepath.Glob(p.AsideDir + "/*.xml")
			if !errors.Is(err, vmrestart.ErrSuperseded) || len(files) != 1 || !strings.Contains(err.Error(), files[0]) {
				t.Fatalf("%v; saved %v", err, files)
			}
			if saved, _ := os.ReadFile(files[0]); string(saved) != string(p.xml(1, tt.newer)) {
				t.Errorf("the advised definition is %s, want one with %s", saved, tt.newer)
			}
		})
	}
}

func TestDirectoryIsListedOnceForAllDisksAndOnlyForASearch(t *testing.T) {
	const disks = "a.img b.1 c.img d.img"
	p, h := newPool(t, "a.img", "b.img", "b.1>b.img", "c.img", "d.img", "snapshot>d.img")
	xml := p.xml(1, disks)
	if h.BackingFiles(t.Context(), xml); p.listings != 0 {
		t.Errorf("%d listings to find backing files", p.listings)
	}
	for range 2 {
		_, err := h.CheckDisks(t.Context(), haven.Order{VM: vmID}, xml, peer.DiskCheck{Freed: "one proof"}, foreignImages())
		if !errors.Is(err, vmrestart.ErrSuperseded) || p.listings != 1 {
			t.Errorf("%v after %d listings", err, p.listings)
		}
	}
	want := p.sum("a.img b.img c.img snapshot")
	if rebuilt := h.rebuildToMatchSum(t.Context(), xml, want); diskSum(rebuilt) != want || p.listings != 2 {
		t.Errorf("%d listings for %s", p.listings, rebuilt)
	}
}

// P5, P12.
func TestUnfinishedSearchIsNotedAndFailingStorageRefusesTheStart(t *testing.T) {
	p, h := newPool(t, "a.img")
	p.listErr = os.ErrPermission
	notes, err := h.CheckDisks(t.Context(), haven.Order{VM: vmID}, p.xml(1, "a.img"), peer.DiskCheck{}, foreignImages())
	if err != nil || len(notes) != 1 || !strings.Contains(notes[0], "root may not list "+p.dir) {
		t.Errorf("notes %q, %v", notes, err)
	}
	p.listErr = context.DeadlineExceeded
	_, err = h.CheckDisks(t.Context(), haven.Order{VM: vmID}, p.xml(1, "a.img"), peer.DiskCheck{}, foreignImages())
	if !errors.Is(err, p.listErr) {
		t.Errorf("on storage that hangs: %v", err)
	}
}

func TestReviseMergesLiveAndStoredDisks(t *testing.T) {
	p, h := newPool(t, "a.img", "b.img", "c.img", "a.1>a.img", "b.1>b.img")
	for name, tt := range map[string]struct {
		live, stored string // when it was recorded
		own          string // the host's definition now, with more memory
		heartbeat    string
		drop         bool
		want         string
		memory       int
	}{
		"an edit":                             {"a.img", "a.img", "a.1", "", false, "a.1", 2},
		"an edit keeps a live copy":           {"c.img", "a.img", "a.img", "", false, "c.img", 2},
		"a snapshot keeps a live disk":        {"a.img b.img", "a.img", "a.1", "", false, "a.1 b.img", 2},
		"an edit keeps a disk detached":       {"a.img", "a.img b.img", "a.img b.img", "", false, "a.img", 2},
		"an edit of the copied drive":         {"c.img", "a.img", "b.img", "", false, "b.img", 2},
		"a definition of unknown age":         {"a.1", "", "a.img", "", false, "a.1", 1},
		"one that the heartbeat confirms":     {"a.1", "", "c.img", "c.img", false, "c.img", 2},
		"a snapshot of two disks":             {"a.img b.img", "", "", "a.1 b.1", false, "a.1 b.1", 1},
		"a commit of one":                     {"a.1 b.1", "", "", "a.1 b.img", false, "a.1 b.img", 1},
		"a snapshot after the last heartbeat": {"c.img", "c.img", "a.1", "a.img", false, "a.1", 2},
		"a live disk on unmounted storage":    {"a.img nfs2/b.img", "a.img", "", "", true, "a.img nfs2/b.img", 1},
		"a copy is not guessed":               {"a.img", "", "", "c.img", false, "a.img", 1},
		"a deleted live disk":                 {"a.img gone.img", "a.img", "", "", false, "a.img gone.img", 1},
		"a deleted live disk, accepted":       {"a.img b.img gone.img", "a.img", "", "", true, "a.img b.img", 1},
		"a persistent disk is never dropped":  {"a.img gone.img", "a.img gone.img", "", "", true, "a.img gone.img", 1},
	} {
		p.source = libvirt.Source{}
		q := p.record(h, tt.live, tt.stored)
		p.source.Stored, q.AdoptLocalChanges, q.DropMissing = p.xml(2, tt.own), tt.own != "", tt.drop
		if tt.heartbeat != "" {
			q.WantDiskSum = p.sum(tt.heartbeat)
		}
		a, err := h.Revise(t.Context(), q)
		want := p.xml(tt.memory, tt.want)
		if tt.memory == 2 { // The host's definition counts, and stays the persistent one.
			want = libvirt.WithPersistent(want, p.source.Stored)
		}
		if err != nil || string(a.XML) != string(want) || a.Facts.Source.DiskSum != p.sum(tt.want) {
			t.Errorf("%s: %s, %v; want %s", name, a.XML, err, tt.want)
		}
		if unmet := tt.heartbeat != "" && tt.heartbeat != tt.want && tt.own == ""; unmet != (a.SavedPath != "") {
			t.Errorf("%s: saved as %q", name, a.SavedPath)
		}
	}
}

func TestRevisedNeedsFollowTheImageChain(t *testing.T) {
	p, h := newPool(t, "a.img", "a.1>a.img", "flat.1", "local.img", "thin.1>local.img")
	must.NoError(p.t, os.Remove(p.dir+"/local.img"))
	for name, tt := range map[string]struct{ disk, needs, now, want string }{
		"a snapshot":                    {"a.img", "a.img", "a.1", "a.img=recorded a.1=here"},
		"a commit":                      {"a.1", "a.1 a.img", "a.img", "a.img=recorded"},
		"a template that was pulled in": {"flat.1", "flat.1 gone.img", "flat.1", "flat.1=recorded"},
		"a template that is not here":   {"thin.1", "thin.1 local.img", "thin.1", "thin.1=recorded local.img=recorded"},
	} {
		q := p.record(h, tt.disk, tt.disk)
		for file := range strings.FieldsSeq(tt.needs) {
			q.Facts.Needs.Host = append(q.Facts.Needs.Host, haven.Need{Kind: haven.NeedDisk, Name: p.dir + "/" + file, Value: "recorded"})
		}
		q.WantDiskSum = p.sum(tt.now)
		a, err := h.Revise(t.Context(), q)
		var got []string
		for _, n := range a.Facts.Needs.Host {
			got = append(got, filepath.Base(n.Name)+"="+n.Value)
		}
		if err != nil || !slices.Equal(got, strings.Fields(tt.want)) {
			t.Errorf("%s: %v, %v; want %s", name, got, err, tt.want)
		}
	}
}

// P10: the VM fails again before the master has fetched the persistent definition that its restart stored.
func TestLiveDiskSurvivesAFailureRightAfterARestart(t *testing.T) {
	p, h := newPool(t, "a.img", "b.img")
	p.source.Stored = p.xml(1, "a.img")
	q := peer.ReviseRequest{VM: vmID, AdoptLocalChanges: true, XML: libvirt.WithPersistent(p.xml(1, "a.img b.img"), p.source.Stored)}
	q.Facts.Source = haven.DefinitionSource{DiskSum: p.sum("a.img b.img"), StoredSHA: libvirt.DefinitionSHA(q.XML)}
	if a, err := h.Revise(t.Context(), q); err != nil || string(a.XML) != string(q.XML) {
		t.Errorf("the revised definition is %s, %v", a.XML, err)
	}
}
