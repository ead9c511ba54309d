package recovery

import (
	"cmp"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/fencing"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/recovery/knowledge"
)

var update = flag.Bool("update", false, "rewrite what the scenarios in testdata lead to")

// TestScenarios plays the scripts in testdata. A line that is not indented is
// done; the indented ones below it are what followed, with the time in seconds.
// Lines that begin with # explain. Every script ends with its VMs and incidents.
func TestScenarios(t *testing.T) {
	files, err := filepath.Glob("testdata/*.txt")
	if err != nil || len(files) == 0 {
		t.Fatalf("no scenarios: %v", err)
	}
	for _, file := range files {
		t.Run(strings.TrimSuffix(filepath.Base(file), ".txt"), func(t *testing.T) {
			data, err := os.ReadFile(file)
			if err != nil {
				t.Fatal(err)
			}
			got, broken := play(t, string(data))
			for _, b := range broken {
				t.Error(b)
			}
			if *update && len(broken) == 0 {
				if err := os.WriteFile(file, []byte(got), 0o644); err != nil {
					t.Fatal(err)
				}
				return
			}
			if got != string(data) {
				t.Errorf("%s leads to something else (-update rewrites it):\n%s", file, got)
			}
		})
	}
}

// play does what a script says, and returns it with what followed.
func play(t *testing.T, script string) (string, []string) {
	t.Helper()
	w := newWorld()
	var out strings.Builder
	w.log = func(format string, args ...any) {
		fmt.Fprintf(&out, "  %8s %s\n", w.clock(), fmt.Sprintf(format, args...))
	}
	for line := range strings.Lines(script) {
		if strings.HasPrefix(line, "  ") {
			continue
		}
		out.WriteString(line)
		line = strings.TrimSpace(line)
		if line == "" || line[0] == '#' {
			continue
		}
		if err := w.do(strings.Fields(line)); err != nil {
			t.Fatalf("%q: %v", line, err)
		}
		if len(w.broken) > 0 {
			t.Log(out.String())
			return out.String(), w.broken
		}
	}
	return out.String(), nil
}

// do is one line of a script.
func (w *world) do(f []string) error {
	f = append(f, "", "", "", "")
	h := w.hosts[haven.HostID(f[1])]
	id := vmID(f[1])
	d, ok := deeds[f[0]]
	if !ok {
		d, ok = journeyDeeds()[f[0]]
	}
	if ok {
		if d.host && h == nil {
			return fmt.Errorf("no host %q", f[1])
		}
		if d.vm {
			if h = w.hosts[haven.HostID(f[2])]; h == nil {
				return fmt.Errorf("no host %q", f[2])
			}
		}
		return d.do(w, h, id, f)
	}
	return fmt.Errorf("what is %q?", f[0])
}

// deed is a word of the scripts. host: its first argument is a host; vm: its
// first argument is a VM and its second a host.
type deed struct {
	host, vm bool
	do       func(w *world, h *host, id haven.VMID, f []string) error
}

func hostDeed(do func(w *world, h *host, f []string)) deed {
	return deed{host: true, do: func(w *world, h *host, _ haven.VMID, f []string) error { do(w, h, f); return nil }}
}

func vmDeed(do func(w *world, h *host, id haven.VMID, f []string)) deed {
	return deed{vm: true, do: func(w *world, h *host, id haven.VMID, f []string) error { do(w, h, id, f); return nil }}
}

func clusterDeed(do func(w *world, f []string) error) deed {
	return deed{do: func(w *world, _ *host, _ haven.VMID, f []string) error { return do(w, f) }}
}

var deeds = map[string]deed{
	// cluster HOST… makes hosts; one that begins with w is a witness.
	"cluster": clusterDeed(func(w *world, f []string) error {
		for _, id := range f[1:] {
			if id == "" {
				continue
			}
			role := haven.RoleHypervisor
			if id[0] == 'w' {
				role = haven.RoleWitness
			}
			w.addHost(haven.HostID(id), role)
		}
		return nil
	}),
	"cap": clusterDeed(func(w *world, f []string) error {
		n, err := strconv.Atoi(f[1])
		w.cfg.PowerOffLimit = fencing.Limit{Count: n, Window: time.Hour}
		w.m = New(w.cfg)
		return err
	}),
	// host-cap N is the limit of each host.
	"host-cap": clusterDeed(func(w *world, f []string) error {
		n, err := strconv.Atoi(f[1])
		w.cfg.HostPowerOffLimit = fencing.Limit{Count: n, Window: time.Hour}
		w.m = New(w.cfg)
		return err
	}),
	// on-fails WHY…: hosts cannot be switched on.
	"on-fails": clusterDeed(func(w *world, f []string) error { w.onFails = strings.TrimSpace(strings.Join(f[1:], " ")); return nil }),
	"action": hostDeed(func(w *world, h *host, f []string) {
		w.cfg.editHost(h.id, func(hc *HostConfig) { hc.Action = haven.FenceAction(f[2]) })
	}),
	"no-device": hostDeed(func(w *world, h *host, _ []string) {
		w.cfg.editHost(h.id, func(hc *HostConfig) { hc.HasFenceDevice = false })
	}),
	"memory": hostDeed(func(_ *world, h *host, f []string) { h.freeMiB, _ = strconv.ParseUint(f[2], 10, 64) }),
	"busy":   hostDeed(func(_ *world, h *host, f []string) { h.busy, _ = strconv.Atoi(f[2]) }),
	// run DURATION lets time pass.
	"run": clusterDeed(func(w *world, f []string) error {
		d, err := time.ParseDuration(f[1])
		w.run(d)
		return err
	}),
	// verdict HOST VERDICT [HOLD] is what the detector says, until the next one.
	"verdict": hostDeed(func(w *world, h *host, f []string) {
		h.verdict, h.hold = haven.Verdict(f[2]), haven.Hold{}
		if f[3] != "" {
			h.hold = haven.Hold{Reason: f[3], Detail: "says the detector", Since: w.now}
		}
		if h.verdict == haven.VerdictHealthy {
			h.verdict = ""
		}
	}),
	// watchdog HOST armed|uncountable|fires|lies: its watchdog is declared; cannot be
	// counted; resets the host; is said to have reset it, and the host is on.
	"watchdog": hostDeed(func(w *world, h *host, f []string) {
		switch f[2] {
		case "armed":
			w.declare(h)
		case "uncountable":
			h.watchdog = "its watchdog, armed with 30s, cannot be counted: store nfs1 is not read by anybody who can vouch for it"
		case "fires":
			w.fires(h)
		case "lies":
			w.counts(h)
		}
	}),
	"brake": clusterDeed(func(w *world, f []string) error {
		w.brakes = nil
		if f[1] != "" {
			w.brakes = []haven.Hold{{Reason: f[1], Detail: "says the detector", Since: w.now}}
		}
		return nil
	}),
	// power-cut, hang, agent-dies, cut, join: what happens to a host.
	"power-cut": hostDeed(func(w *world, h *host, _ []string) { w.off(h) }),
	// shut HOST: it shut down in good order, and its power went off; read-off HOST: its
	// BMC proves that.
	"shut": hostDeed(func(w *world, h *host, _ []string) {
		w.off(h)
		h.leave, h.verdict = haven.LeaveShutdown, haven.VerdictShutdown
	}),
	"read-off": hostDeed(func(_ *world, h *host, _ []string) { h.readOff = true }),
	"boot":     hostDeed(func(w *world, h *host, _ []string) { w.bootHost(h) }),
	"silent":   hostDeed(func(_ *world, h *host, _ []string) { h.network = false }),
	"heard":    hostDeed(func(_ *world, h *host, _ []string) { h.network, h.mute = true, false }),
	"mute":     hostDeed(func(_ *world, h *host, _ []string) { h.mute = true }),
	"partial":  hostDeed(func(_ *world, h *host, _ []string) { h.partial = true }),
	"whole":    hostDeed(func(_ *world, h *host, _ []string) { h.partial = false }),
	"leaving":  hostDeed(func(_ *world, h *host, f []string) { h.leave = haven.LeaveReason(f[2]) }),
	"refuses":  hostDeed(func(_ *world, h *host, f []string) { h.refuses = strings.TrimSpace(strings.Join(f[2:], " ")) }),
	"loses-directory": hostDeed(func(w *world, h *host, _ []string) {
		h.state, h.inc, h.told = h.state+"x", 1, false
		clear(h.orders)
		w.register(h)
	}),
	// dormant HOST VM: its VM manager does not run, and has a definition of the VM.
	"dormant": hostDeed(func(_ *world, h *host, f []string) { h.partial, h.traces = true, []haven.VMID{vmID(f[2])} }),
	// orders HOST refuse|fail|lock|unknown|lose|obey is what becomes of orders there.
	"orders":      hostDeed(func(_ *world, h *host, f []string) { h.onOrder = f[2] }),
	"starts-take": hostDeed(func(_ *world, h *host, f []string) { h.takes, _ = time.ParseDuration(f[2]) }),
	// started VM HOST: the start that was unclear happens. ended: it never will.
	"started": vmDeed(func(w *world, h *host, id haven.VMID, _ []string) { w.carryOut(h, h.orders[id].order) }),
	// set VM JSON is what an operator sets of its policy.
	"set": clusterDeed(func(w *world, f []string) error {
		c := ledger.SetWish{VM: vmID(f[1]), By: "op", At: w.now}
		if err := json.Unmarshal([]byte(strings.Join(f[2:], " ")), &c.Set); err != nil {
			return err
		}
		return errors.Join(c.Set.Validate(), w.apply(c))
	}),
	// retry VM is an operator who wants it started now.
	"retry": clusterDeed(func(w *world, f []string) error {
		vm := w.state.VMs[vmID(f[1])]
		return w.apply(ledger.RetryVM{VM: vm.ID, Epoch: vm.Epoch, By: "op", At: w.now})
	}),
	// start VM is an operator who wants one to run that its user had stopped.
	"start": clusterDeed(func(w *world, f []string) error {
		vm := w.state.VMs[vmID(f[1])]
		return w.apply(ledger.StartVM{VM: vm.ID, Epoch: vm.Epoch, By: "op", At: w.now})
	}),
	"ended": vmDeed(func(_ *world, h *host, id haven.VMID, _ []string) { delete(h.starting, id) }),
	"answers": vmDeed(func(_ *world, h *host, id haven.VMID, f []string) {
		o := h.orders[id]
		o.status, o.detail = haven.OrderStatus(f[3]), ""
		h.orders[id] = o
	}),
	// bmc off|fails|slow DURATION is how BMCs behave.
	"bmc": clusterDeed(func(w *world, f []string) error {
		after, err := 2*time.Second, error(nil)
		if f[2] != "" {
			after, err = time.ParseDuration(f[2])
		}
		w.fence = func(*host) (bool, time.Duration, string) {
			return f[1] == "off", after, map[bool]string{true: "off, read twice", false: "the BMC does not answer"}[f[1] == "off"]
		}
		return err
	}),
	// beat HOST SEEN-BEFORE|none VM… is the list in its beat, which is fresh or of before.
	"beat": hostDeed(func(w *world, h *host, f []string) {
		b := &knowledge.Heartbeat{Complete: f[2] != "incomplete", Boot: h.boot, Listed: at(w.now)}
		if f[2] == "old" {
			b.Listed = at(w.begin)
		}
		if f[2] == "other-boot" {
			b.Boot = "another"
		}
		for _, name := range f[3:] {
			if name != "" {
				b.VMs = append(b.VMs, vmID(name))
			}
		}
		h.beat, h.agentHad = b, nil
	}),
	// agent-had HOST VM… is what its agent listed before it fell silent.
	"agent-had": hostDeed(func(_ *world, h *host, f []string) {
		for _, name := range f[2:] {
			if name != "" {
				h.agentHad = append(h.agentHad, vmID(name))
			}
		}
	}),
	// old-report HOST: what it says of VMs and memory stays as it is now.
	"old-report": hostDeed(func(w *world, h *host, _ []string) { old := w.view(h); h.old = &old }),
	// disowned HOST: it reports, and the ledger does not take it.
	"disowned":   hostDeed(func(_ *world, h *host, _ []string) { h.disowned = true }),
	"new-report": hostDeed(func(_ *world, h *host, _ []string) { h.old = nil }),
	// vm NAME HOST [MIB] is a user who makes a VM.
	"vm": vmDeed(func(w *world, h *host, _ haven.VMID, f []string) {
		mib, _ := strconv.ParseUint(f[3], 10, 64)
		w.addVM(f[1], h, max(mib, 1024))
	}),
	"user-stops": vmDeed(func(w *world, h *host, id haven.VMID, _ []string) {
		w.users[id] = false
		w.set(h, id, haven.VMShutOff, "destroyed")
	}),
	"user-starts": vmDeed(func(w *world, h *host, id haven.VMID, _ []string) {
		w.users[id] = true
		w.set(h, id, haven.VMRunning, "")
	}),
	"undefines": vmDeed(func(w *world, h *host, id haven.VMID, _ []string) { w.users[id] = false; delete(h.vms, id) }),
	// redefines VM HOST TEXT [NAME]: virsh define, a snapshot that changes a disk's path,
	// or virsh domrename.
	"redefines": vmDeed(func(w *world, h *host, id haven.VMID, f []string) {
		w.texts[id] = f[3]
		info := h.vms[id]
		info.DefinitionSHA, info.Name = w.definitionOf(id).SHA, cmp.Or(f[4], info.Name)
		h.vms[id] = info
	}),
	// tpm VM HOST: it has an emulated TPM.
	"tpm": vmDeed(func(w *world, h *host, id haven.VMID, _ []string) {
		if w.tpms == nil {
			w.tpms = map[haven.VMID]bool{}
		}
		w.tpms[id], w.texts[id] = true, w.names[id]+" with a TPM"
		info := h.vms[id]
		info.DefinitionSHA = w.definitionOf(id).SHA
		h.vms[id] = info
	}),
	// in-trouble VM HOST io-error|heartbeat WORD is written into its definition.
	"in-trouble": vmDeed(func(w *world, h *host, id haven.VMID, f []string) {
		p := w.policies[id]
		if f[3] == "io-error" {
			p.IOError = haven.IOErrorPolicy(f[4])
		} else {
			p.Heartbeat = haven.HeartbeatPolicy(f[4])
		}
		w.policies[id], w.texts[id] = p, w.names[id]+f[3]+f[4]
		info := h.vms[id]
		info.DefinitionSHA = w.definitionOf(id).SHA
		h.vms[id] = info
	}),
	// lacks HOST [DISK]: what cannot be read there; treats HOST refuse|fails-again|forget.
	"lacks":  hostDeed(func(_ *world, h *host, f []string) { h.lacks = map[string]bool{f[2]: true} }),
	"treats": hostDeed(func(_ *world, h *host, f []string) { h.onTreat = f[2] }),
	// transient VM HOST: undefined while it runs.
	"transient": vmDeed(func(_ *world, h *host, id haven.VMID, _ []string) {
		info := h.vms[id]
		info.Persistent = false
		h.vms[id] = info
	}),
	"crashes": vmDeed(func(w *world, h *host, id haven.VMID, _ []string) { w.set(h, id, haven.VMCrashed, "crashed") }),
	// state VM HOST STATE [REASON] is what its VM manager says.
	"state": vmDeed(func(w *world, h *host, id haven.VMID, f []string) { w.set(h, id, haven.VMState(f[3]), f[4]) }),
	// guest-hangs VM HOST: its guest does, while it runs.
	"guest-hangs": vmDeed(func(_ *world, h *host, id haven.VMID, _ []string) { h.hangs[id] = true }),
	// runs VM HOST is what no rule allows, or the arrival of a migration.
	"runs": vmDeed(func(w *world, h *host, id haven.VMID, f []string) {
		h.vms[id] = haven.VMInfo{ID: id, Name: f[1], State: haven.VMRunning, Persistent: true, MemoryMiB: 1024, DefinitionSHA: definition(f[1]).SHA}
	}),
	"migrated": vmDeed(func(w *world, h *host, id haven.VMID, _ []string) { w.set(h, id, haven.VMShutOff, "migrated") }),
	// master makes another host master. The acts of the old one end unheard.
	"master": clusterDeed(func(w *world, _ []string) error { w.mastered(); return nil }),
	// disarm [now]
	"disarm": clusterDeed(func(w *world, f []string) error {
		return w.apply(ledger.SetArmed{By: "op", At: w.now, Now: f[1] == "now"})
	}),
	// maintenance HOST on|off
	"maintenance": hostDeed(func(w *world, h *host, f []string) {
		_ = w.apply(ledger.SetMaintenance{Host: h.id, On: f[2] == "on", By: "op", Reason: "new fans", At: w.now})
	}),
	// quarantine HOST [WHY] is the detector's word on a host that flaps.
	"quarantine": hostDeed(func(_ *world, h *host, f []string) { h.quarantine = strings.TrimSpace(strings.Join(f[2:], " ")) }),
	// response isolation|storage-lost HOST… switches a response on.
	"response": clusterDeed(func(w *world, f []string) error {
		for _, id := range f[2:] {
			if id != "" && f[1] == ResponseIsolation {
				w.cfg.editHost(haven.HostID(id), func(hc *HostConfig) { hc.StopsIsolated = true })
			} else if id != "" {
				w.cfg.editHost(haven.HostID(id), func(hc *HostConfig) { hc.StopsStorageLost = true })
			}
		}
		return nil
	}),
	// answer VM isolation|storage-lost|priority|only WORD is what an operator says of one VM.
	"answer": clusterDeed(func(w *world, f []string) error {
		wish := &ledger.Wish{By: "op"}
		switch f[2] {
		case ResponseIsolation:
			wish.Policy.Isolation = haven.IsolationPolicy(f[3])
		case "priority":
			wish.Policy.Priority = haven.Priority(f[3])
		case "only":
			wish.Policy.AllowedHosts = []haven.HostID{haven.HostID(f[3])}
		default:
			wish.Policy.StorageLost = haven.StorageLostPolicy(f[3])
		}
		if w.state.Overrides == nil {
			w.state.Overrides = map[haven.VMID]*ledger.Wish{}
		}
		w.state.Overrides[vmID(f[1])] = wish
		return wish.Policy.Validate()
	}),
	// autostart VM HOST is a user who wants it started with its host.
	"autostart": vmDeed(func(_ *world, h *host, id haven.VMID, _ []string) {
		info := h.vms[id]
		info.Autostart = true
		h.vms[id] = info
	}),
	// keeps HOST: its VM manager does not let go of autostart; lets: it does.
	"keeps": hostDeed(func(_ *world, h *host, _ []string) { h.keeps = true }),
	"lets":  hostDeed(func(_ *world, h *host, _ []string) { h.keeps = false }),
	// stops HOST stuck|forget is what becomes of stops there.
	"stops": hostDeed(func(_ *world, h *host, f []string) { h.onStop = f[2] }),
	// hangs HOST [STORE] is a store of which an operation does not come back there.
	"hangs": hostDeed(func(_ *world, h *host, f []string) { h.hung = f[2] }),
	// releases HOST: it stopped its VMs, and its beat says so. The list is of now.
	"releases": hostDeed(func(w *world, h *host, f []string) {
		h.beat = &knowledge.Heartbeat{Complete: f[2] != "incomplete", Boot: h.boot, Listed: at(w.now), StoppingForIsolation: true}
		for id, info := range h.vms {
			if f[2] == "still" && info.State.Present() {
				h.beat.VMs = append(h.beat.VMs, id)
			} else if info.State.Present() {
				h.released[id] = true
				w.set(h, id, haven.VMShutOff, "destroyed")
			}
		}
	}),
	// protect VM yes|no|default is an operator's word.
	"protect": clusterDeed(func(w *world, f []string) error {
		return w.apply(ledger.SetWish{VM: vmID(f[1]), Protect: ledger.Protection(f[2]), By: "op", At: w.now})
	}),
	// opt-in: only VMs that somebody chose are protected. policy VM HOST: one has a
	// haven element.
	"opt-in": clusterDeed(func(w *world, _ []string) error { w.cfg.ProtectAll = false; w.m = New(w.cfg); return nil }),
	"policy": vmDeed(func(_ *world, h *host, id haven.VMID, _ []string) {
		info := h.vms[id]
		info.HasPolicy = true
		h.vms[id] = info
	}),
	"arm": clusterDeed(func(w *world, _ []string) error { return w.apply(ledger.SetArmed{Armed: true, By: "op", At: w.now}) }),
	"confirm": hostDeed(func(w *world, h *host, _ []string) {
		in := w.state.Hosts[h.id].Incident
		if w.state.Hosts[h.id].Maintenance != nil {
			_ = w.apply(ledger.SetMaintenance{Host: h.id, AllowStartElsewhere: true, By: "op", At: w.now})
		}
		if in == "" {
			in = "confirm"
			_ = w.apply(ledger.OpenIncident{ID: in, Host: h.id, Boot: h.boot, Verdict: h.verdict, Entry: ledger.Entry{At: w.now, What: "op says so"}})
		}
		_ = w.apply(ledger.ProveDead{ID: in, Entry: ledger.Entry{At: w.now, What: "op says so"}, Proof: haven.Proof{Kind: haven.ProofOperator, Host: h.id, Boot: h.boot, By: "op", At: w.now}})
	}),
	// restore raises the generation, as after a restore of the ledger.
	"restore": clusterDeed(func(w *world, _ []string) error {
		for _, h := range w.hosts {
			h.told = false
		}
		return w.apply(ledger.Found{Cluster: "c", Generation: w.state.Generation + 1, By: "op", At: w.now})
	}),
	// backup makes a copy of the ledger; restore-backup has it take the place of the ledger,
	// which is lost with "alone".
	"backup": clusterDeed(func(w *world, _ []string) (err error) { w.backup, err = json.Marshal(w.state); return err }),
	"restore-backup": clusterDeed(func(w *world, f []string) error {
		for _, h := range w.hosts {
			h.told = false
		}
		var old ledger.State
		if err := json.Unmarshal(w.backup, &old); err != nil {
			return err
		}
		how := ledger.Renewal{By: "op", At: w.now, CurrentLedger: w.state}
		if f[1] == "alone" {
			how.CurrentLedger = nil
		}
		if err := old.Renew(how); err != nil {
			return err
		}
		w.state = &old
		w.mastered()
		return nil
	}),
	// show writes how everything stands.
	"show": clusterDeed(func(w *world, _ []string) error {
		for _, id := range slices.SortedFunc(maps.Keys(w.state.VMs), func(a, b haven.VMID) int { return strings.Compare(w.names[a], w.names[b]) }) {
			vm := w.state.VMs[id]
			if status := FailbackStatus(w.state, vm, w.cfg, w.now); status != "" {
				w.log("       failback of %s: %s", w.names[id], status)
			}
			hold := ""
			if vm.Hold.Reason != "" {
				hold = ", held: " + vm.Hold.Reason + ": " + vm.Hold.Detail
			}
			w.log("VM     %s is %s, %s by %s, epoch %d; runs on %v%s", w.names[id], vm.Desired, vm.Phase, vm.Owner, vm.Epoch, w.running(id), hold)
		}
		for _, id := range slices.Sorted(maps.Keys(w.state.Incidents)) {
			in := w.state.Incidents[id]
			hold := ""
			if in.Hold.Reason != "" {
				hold = ", held: " + in.Hold.Reason + ": " + in.Hold.Detail
			}
			w.log("trouble %s is %s, %s%s", id, in.Verdict, in.Step, hold)
		}
		return nil
	}),
}
