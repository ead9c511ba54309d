// Package upgrade runs clusters of two versions: agents of this one beside agents of
// the former one, which it builds from the history of this repository.
package upgrade

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/ledger"
)

const root = "../.."

// TestRollingUpgrade upgrades a cluster host by host, as operators do. In each mix a
// host loses its power, and its VMs are started elsewhere; each agent that comes back
// replays a log that the other version wrote; and all come to the same ledger.
func TestRollingUpgrade(t *testing.T) {
	old, now, oldLevel, newLevel := buildBoth(t)
	c := newCluster(t, 3, old, haven.ActionOff)
	for i, m := range c.machines {
		m.start(old)
		c.runVM(i+1, m)
	}
	c.settle(oldLevel)

	t.Log("the master is old, a member is new")
	master := c.master()
	others := slices.DeleteFunc(slices.Clone(c.machines), func(m *machine) bool { return m == master })
	others[0].restart(now)
	c.settle(oldLevel)
	c.powerCut(others[1])
	others[1].powerOn(now)
	c.runVM(4, others[1])
	c.settle(oldLevel)

	t.Log("the master is new, a member is old")
	master.restart(old)
	c.settle(oldLevel)
	leads := c.master()
	for range 5 { // it may be elected again, and what follows needs a new master
		if leads != master {
			break
		}
		master.restart(old)
		c.settle(oldLevel)
		leads = c.master()
	}
	if leads == master {
		t.Fatalf("%s leads again and again after it was stopped", leads.name)
	}
	for _, m := range others {
		if m != leads {
			c.powerCut(m)
			m.powerOn(now)
		}
	}
	c.settle(oldLevel)

	t.Log("every agent is new: the next level of the ledger is put in force")
	master.restart(now)
	c.settle(newLevel)

	t.Log("an agent that is too old ends, and harms nothing")
	master.stop()
	master.start(old)
	master.endsAsTooOld()
	master.start(now)
	c.settle(newLevel)
}

// TestNewClusterOfTwoVersions begins a ledger while a host runs the former version, which must be able to follow it.
func TestNewClusterOfTwoVersions(t *testing.T) {
	old, now, oldLevel, _ := buildBoth(t)
	c := newCluster(t, 3, old, haven.ActionOff)
	for i, program := range []string{now, old, old} {
		c.machines[i].start(program)
		c.runVM(i+1, c.machines[i])
	}
	c.settle(oldLevel)
}

// TestUpgradeOfTwoHosts upgrades two hosts without a witness: from the former version in both orders, and from older
// ones with both agents stopped. The store must then vote, so that the cluster survives the loss of its master.
func TestUpgradeOfTwoHosts(t *testing.T) {
	old, now, _, newLevel := buildBoth(t)
	older := commits(t, "older")
	withoutVote := build(t, checkOut(t, older[storeVoteLevel-2]), "old", "")
	withVote := build(t, checkOut(t, older[storeVoteLevel-1]), "old", "")
	for name, tt := range map[string]struct {
		from        string
		masterFirst bool
	}{
		"master first":             {old, true},
		"master last":              {old, false},
		"stopped, without a vote":  {from: withoutVote},
		"stopped, with an old one": {from: withVote},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c := newCluster(t, 2, tt.from, haven.ActionOff)
			for i, m := range c.machines {
				m.start(tt.from)
				c.runVM(i+1, m)
			}
			if tt.from != withoutVote {
				c.awaitStoreVote()
			}
			c.settleUnready()
			first, last := c.machines[0], c.machines[1]
			if (first == c.master()) != tt.masterFirst {
				first, last = last, first
			}
			if tt.from == old {
				first.restart(now)
				c.settleUnready()
				last.restart(now)
			} else {
				c.stopAll()
				c.startAll(now)
			}
			c.awaitStoreVote()
			c.settle(newLevel)

			master := c.master()
			c.powerCut(master)
			master.powerOn(now)
			c.settle(newLevel)
		})
	}
}

// buildBoth builds the former version and this one. If both have the same ledger level, this one
// gets one more, so that there is one to raise.
func buildBoth(t *testing.T) (old, now string, oldLevel, newLevel int) {
	t.Helper()
	if testing.Short() {
		t.Skip("it builds two versions and runs for a minute; make upgradetest runs it")
	}
	source, tags := checkOut(t, commits(t, "former")[0]), ""
	if oldLevel, newLevel = len(schemas(t, source)), ledger.Newest; oldLevel == newLevel {
		newLevel, tags = newLevel+1, "nextlevel"
	}
	return build(t, source, "old", ""), build(t, root, "new", tags), oldLevel, newLevel
}

// TestFormerLedger checks this version's ledger against those of the earlier versions:
// none of their levels has changed, and their logs replay to the same state.
func TestFormerLedger(t *testing.T) {
	if testing.Short() {
		t.Skip("make upgradetest runs it")
	}
	for _, version := range commits(t, "older", "former") {
		t.Run(version[:7], func(t *testing.T) { compareLedger(t, checkOut(t, version)) })
	}
	t.Run("its levels are closed", func(t *testing.T) {
		const path = "internal/ledger/testdata/closed.txt"
		want := len(schemas(t, checkOut(t, commits(t, "former")[0])))
		if got, err := os.ReadFile(filepath.Join(root, path)); string(got) != fmt.Sprintln(want) {
			t.Errorf("%s has %q (%v); write %d into it, the level of the former version", path, got, err, want)
		}
	})
}

// schemas returns the schema files of a version, one for each ledger level.
func schemas(t *testing.T, source string) []string {
	t.Helper()
	paths, err := filepath.Glob(filepath.Join(source, "internal", "ledger", "testdata", "level-*.txt"))
	if err != nil || len(paths) == 0 {
		t.Fatalf("%s has no ledger schema: %v", source, err)
	}
	return paths
}

func compareLedger(t *testing.T, source string) {
	data := filepath.Join(source, "internal", "ledger", "testdata")
	for _, path := range schemas(t, source) {
		was, err := os.ReadFile(path)
		if err != nil {
			t.Fatal(err)
		}
		is, err := os.ReadFile(filepath.Join(root, "internal", "ledger", "testdata", filepath.Base(path)))
		if err != nil || withoutGoNames(is) != withoutGoNames(was) {
			t.Errorf("%s was changed since the former version (%v); see docs/dev/compatibility.md", filepath.Base(path), err)
		}
	}
	run(t, root, "go", "test", "./internal/ledger", "-run", "^TestCorpus$", "-args", "-corpus", filepath.Join(data, "corpus"))
}

// commits returns the commits that the files list.
func commits(t *testing.T, files ...string) (all []string) {
	t.Helper()
	for _, file := range files {
		text, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		for line := range strings.Lines(string(text)) {
			if line = strings.TrimSpace(line); line != "" && !strings.HasPrefix(line, "#") {
				all = append(all, line)
			}
		}
	}
	return all
}

// checkOut unpacks a commit and returns its directory.
func checkOut(t *testing.T, commit string) string {
	t.Helper()
	if out, err := exec.CommandContext(t.Context(), "git", "cat-file", "-e", commit+"^{commit}").CombinedOutput(); err != nil {
		t.Fatalf("commit %q is missing; in a shallow clone, run git fetch --unshallow: %v: %s", commit, err, out)
	}
	dir := t.TempDir()
	archive := filepath.Join(dir, "former.tar")
	run(t, root, "git", "archive", "--format=tar", "-o", archive, commit)
	source := filepath.Join(dir, "former")
	if err := os.Mkdir(source, 0o750); err != nil {
		t.Fatal(err)
	}
	run(t, source, "tar", "-xf", archive)
	if strings.HasPrefix(commit, "f2a7c5da") {
		// Its test host sends the starts of ledger level 3 to the real libvirt. The agent stays as it was.
		run(t, source, "sed", "-i", "/d.Boot = /i d.Needs, d.Firmware, d.Starts = nil, nil, nil", "test/upgrade/host/main.go")
	}
	return source
}

// build makes the program of one host.
func build(t *testing.T, source, name, tags string) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), name)
	run(t, source, "go", "build", "-trimpath", "-buildvcs=false", "-tags", tags, "-ldflags", "-X main.version="+name, "-o", path, "./test/upgrade/host")
	return path
}

// run returns the standard output of a command.
func run(t *testing.T, dir, name string, args ...string) []byte {
	t.Helper()
	var stderr strings.Builder
	cmd := exec.CommandContext(t.Context(), name, args...)
	cmd.Dir, cmd.Env, cmd.Stderr = dir, append(os.Environ(), "CGO_ENABLED=0", "GOGC=400"), &stderr
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("%s %s: %v\n%s%s", name, strings.Join(args, " "), err, out, stderr.String())
	}
	return out
}

func vmID(n int) haven.VMID { return haven.VMID(fmt.Sprintf("00000000-0000-4000-8000-%012d", n)) }
