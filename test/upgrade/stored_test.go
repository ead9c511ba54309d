package upgrade

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/agent/host/vms/firmware"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/config"
	"github.com/haven-ha/haven/internal/daemon/hook"
	"github.com/haven-ha/haven/internal/explain/flight"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/testkit/must"
	"github.com/haven-ha/haven/storagebeat"
	"github.com/haven-ha/haven/storagebeat/block"
)

// Each earlier version is known by its ledger level. These are the first versions that have a feature.
const (
	sameDetectorLevel = 3 // its detector decides as this one does
	firmwareLevel     = 3
	settingsLevel     = 3
	startGuardLevel   = 4
	storeVoteLevel    = 4
	revocationLevel   = 5
	powerOnLevel      = 6
	leaseLevel        = 7
)

// TestStoredDataOpens runs a cluster of each earlier version through a failover, and opens what it
// stored with this version, by the path for that version. The upgraded cluster must have its settings,
// policies, tokens, revocations and power-ons, accept the old backup, and fail a host over.
func TestStoredDataOpens(t *testing.T) {
	if testing.Short() {
		t.Skip("make upgradetest runs it")
	}
	now := build(t, root, "new", "")
	former := build(t, checkOut(t, commits(t, "former")[0]), "old", "")
	for _, commit := range commits(t, "older", "former") {
		source := checkOut(t, commit)
		old := build(t, source, "old", "") // before any cluster runs, which the compiler would starve
		t.Run(commit[:7], func(t *testing.T) {
			level := len(schemas(t, source))
			if level >= firmwareLevel {
				opensFirmwareState(t, source)
			}
			t.Parallel()
			opensCluster(t, programs{old: old, former: former, now: now}, level)
		})
	}
}

func opensCluster(t *testing.T, p programs, level int) {
	old, now := p.old, p.now
	action := haven.ActionOff
	if level >= powerOnLevel {
		action = haven.ActionReboot
	}
	c := newCluster(t, 3, old, action)
	c.lease = level >= leaseLevel
	c.writeSettings()
	for i, m := range c.machines {
		m.start(old)
		c.runVM(i+1, m)
	}
	c.settle(level)
	must.NoError(c.t, c.post("/v1/vms/vm1/policy", map[string]any{"set": map[string]string{"priority": "high"}}))
	must.NoError(c.t, c.post(client.PathTokens, client.TokenAct{Name: "wall", Role: "viewer"}))
	file, err := config.Load(c.machines[0].path("haven.yaml"))
	must.NoError(c.t, err)
	member := c.machines[(slices.Index(c.machines, c.master())+1)%len(c.machines)]
	c.powerCut(member)
	member.powerOn(old)
	c.runVM(4, member)
	c.settle(level)
	if level >= powerOnLevel {
		c.hangsTwice(member, old, level)
	}
	powerEvents := c.powerEvents()
	if level >= settingsLevel {
		c.adopt(old, level)
	}
	if level >= revocationLevel {
		c.revokeLeaver()
	}
	var backup client.Backup
	must.NoError(c.t, c.api.Get(t.Context(), c.master().name, client.PathBackup, &backup))
	before := c.logIndex()

	path := upgradePathFrom(level)
	lost := path.stop(c)
	c.opensStores(old)
	if level >= startGuardLevel {
		c.opensGuardState()
	}
	c.replaysRecordings(level >= sameDetectorLevel)
	path.upgrade(c, p, lost)
	c.settle(ledger.Newest)
	if after := c.logIndex(); after <= before {
		t.Fatalf("the log was at entry %d and is at %d: it was not continued", before, after)
	}
	if level < settingsLevel {
		c.adopt(now, ledger.Newest)
	}
	c.hasEverything(file)
	c.hasPowerEvents(powerEvents)
	if level >= revocationLevel {
		c.refusesLeaver()
	}

	must.NoError(c.t, c.post("/v1/vms/vm1/policy", map[string]any{"set": map[string]string{"priority": "low"}}))
	must.NoError(c.t, c.post(client.PathRestore, client.Act{File: backup.File, Reason: "test", Force: true}))
	c.settle(ledger.Newest)
	c.hasEverything(file)
	c.hasPowerEvents(powerEvents)
	c.powerCut(c.master())
}

// revokeLeaver revokes a certificate that has worked until then.
func (c *cluster) revokeLeaver() {
	c.t.Helper()
	must.NoError(c.t, c.leaver.Get(c.t.Context(), c.master().name, "/v1/status", new(client.Status)))
	must.NoError(c.t, c.post(client.PathRevokeCertificate, client.RevokeCertificateAct{Reason: "test", Name: leaverName}))
}

// refusesLeaver checks that no host accepts the revoked certificate.
func (c *cluster) refusesLeaver() {
	c.t.Helper()
	for _, m := range c.machines {
		err := c.leaver.Get(c.t.Context(), m.name, "/v1/status", new(client.Status))
		if !strings.Contains(fmt.Sprint(err), "revoked") {
			c.t.Errorf("%s answers a revoked certificate with: %v", m.name, err)
		}
	}
}

// opensGuardState reads the list of protected VMs that each old agent left for libvirt's hook.
func (c *cluster) opensGuardState() {
	c.t.Helper()
	for _, m := range c.machines {
		state, err := hook.DirIn(m.path("data")).Load()
		if err != nil || !slices.Contains(state.Protected, vmID(1)) {
			c.t.Errorf("the start guard's state on %s is %+v: %v", m.name, state, err)
		}
	}
}

// store opens a store through the child process of a program.
func (c *cluster) store(program string, cfg storagebeat.ChildConfig) *storagebeat.Child {
	c.t.Helper()
	cfg.Command, cfg.Cluster, cfg.Timeout = []string{program, storeChild}, "upgrade", patience
	child, err := storagebeat.NewChild(cfg)
	must.NoError(c.t, err)
	c.t.Cleanup(func() { _ = child.Close() })
	return child
}

// opensStores decodes the heartbeats that the old agents left. The old version then formats a block
// store and writes them there, and this version must find each in its slot.
func (c *cluster) opensStores(old string) {
	c.t.Helper()
	const self = "/proc/self/exe"
	ctx := c.t.Context()
	left, err := c.store(self, storagebeat.ChildConfig{Path: filepath.Join(c.dir, "store")}).ReadAll(ctx)
	must.NoError(c.t, err)

	lun := storagebeat.ChildConfig{Type: "block", Path: filepath.Join(c.dir, "lun"), Options: map[string]string{block.OptionFile: "yes"}}
	c.write("lun", nil)
	must.NoError(c.t, os.Truncate(lun.Path, 64<<20))
	writer := c.store(old, lun)
	identity, err := writer.Init(ctx, storagebeat.InitOptions{Cluster: "upgrade"})
	must.NoError(c.t, err)
	for i, raw := range left.Heartbeats {
		heartbeat, err := storagebeat.DecodeAt(left.Identity.ID, raw)
		if err != nil || len(heartbeat.VMs) == 0 {
			c.t.Fatalf("the heartbeat of %s is %+v: %v", raw.Host, heartbeat, err)
		}
		heartbeat.Store, raw.Slot = identity.ID, uint16(i+1)
		raw.Data, err = storagebeat.Encode(heartbeat)
		must.NoError(c.t, err)
		must.NoError(c.t, writer.Write(ctx, raw))
		left.Heartbeats[i] = raw
	}
	got, err := c.store(self, lun).ReadAll(ctx)
	must.NoError(c.t, err)
	if len(left.Heartbeats) != len(c.machines) || !slices.EqualFunc(got.Heartbeats, left.Heartbeats, func(a, b storagebeat.RawHeartbeat) bool {
		return a.Host == b.Host && a.Slot == b.Slot && bytes.Equal(a.Data, b.Data)
	}) {
		c.t.Errorf("the block store's %d heartbeats differ from the %d of %d hosts", len(got.Heartbeats), len(left.Heartbeats), len(c.machines))
	}
}

// replaysRecordings replays each recording to its end. With exact, the detector must also reach the
// recorded results. Older versions had other rules.
func (c *cluster) replaysRecordings(exact bool) {
	c.t.Helper()
	paths, err := filepath.Glob(filepath.Join(c.dir, "*", "data", "flight", "*"))
	must.NoError(c.t, err)
	var steps uint64
	for _, path := range paths {
		data, err := os.ReadFile(path)
		must.NoError(c.t, err)
		r, err := flight.NewReader(bytes.NewReader(data))
		must.NoError(c.t, err)
		sum, err := flight.Replay(r, nil, func(flight.Round) error { return nil })
		if err != nil || exact && sum.Differ > 0 || sum.Stopped != nil && !errors.Is(sum.Stopped, flight.ErrTruncated) {
			c.t.Errorf("replay of %s: %+v, %v", path, sum, err)
		}
		steps += sum.Steps
	}
	if steps == 0 {
		c.t.Error("the failover was not recorded")
	}
}

// opensFirmwareState restores a TPM state that the version in source has sealed.
func opensFirmwareState(t *testing.T, source string) {
	t.Helper()
	const key, content = "0123456789abcdef", "\x02\x01\x00\x0a\x00\x00\x00\x00\x00\x10secret"
	path := filepath.Join(t.TempDir(), "tpm2-00.permall")
	if err := errors.Join(os.WriteFile(path, []byte(content), 0o600), os.CopyFS(filepath.Join(source, "seal"), os.DirFS("testdata/seal"))); err != nil {
		t.Fatal(err)
	}
	if _, err := os.Stat(filepath.Join(source, "internal", "agent", "vms")); err == nil { // where older versions have the package
		run(t, source, "sed", "-i", "s|agent/host/vms|agent/vms|", "seal/main.go")
	}
	sealed := run(t, source, "go", "run", "-trimpath", "-buildvcs=false", "./seal", string(vmID(1)), key, filepath.Dir(path))
	state, err := firmware.Keys{[]byte(key)}.Open(vmID(1), sealed)
	if err := errors.Join(err, os.Remove(path), new(firmware.Store).Restore(t.Context(), state, false)); err != nil {
		t.Fatal(err)
	}
	if got, err := os.ReadFile(path); string(got) != content {
		t.Errorf("the restored TPM state is %q: %v", got, err)
	}
}
