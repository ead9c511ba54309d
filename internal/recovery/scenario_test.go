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

var update = flag.Bool("update", false, "rewrite the expected output of the scenarios in testdata")

// TestScenarios runs the scripts in testdata. A line that is not indented is a command. The indented lines below it are
// the expected output, with the time in seconds. Lines that begin with # are comments. Every script ends by showing its
// VMs and incidents.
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
			got, violations := play(t, string(data))
			for _, b := range violations {
				t.Error(b)
			}
			if *update && len(violations) == 0 {
				if err := os.WriteFile(file, []byte(got), 0o644); err != nil {
					t.Fatal(err)
				}
				return
			}
			if got != string(data) {
				t.Errorf("%s has a different output (-update rewrites it):\n%s", file, got)
			}
		})
	}
}

// play runs a script. It returns the script with its output, and the violated safety rules.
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
		if len(w.violations) > 0 {
			t.Log(out.String())
			return out.String(), w.violations
		}
	}
	return out.String(), nil
}

// do runs one line of a script.
func (w *world) do(f []string) error {
	f = append(f, "", "", "", "")
	h := w.hosts[haven.HostID(f[1])]
	id := vmID(f[1])
	d, ok := scriptCommands[f[0]]
	if !ok {
		d, ok = plannedWorkCommands()[f[0]]
	}
	if !ok {
		d, ok = guestCommands()[f[0]]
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
	return fmt.Errorf("unknown command %q", f[0])
}

// scriptCommand is a command of the scripts. If host is set, its first argument is a host. If vm is set, its first
// argument is a VM and its second a host.
type scriptCommand struct {
	host, vm bool
	do       func(w *world, h *host, id haven.VMID, f []string) error
}

func hostCommand(do func(w *world, h *host, f []string)) scriptCommand {
	return scriptCommand{host: true, do: func(w *world, h *host, _ haven.VMID, f []string) error { do(w, h, f); return nil }}
}

func vmCommand(do func(w *world, h *host, id haven.VMID, f []string)) scriptCommand {
	return scriptCommand{vm: true, do: func(w *world, h *host, id haven.VMID, f []string) error { do(w, h, id, f); return nil }}
}

func clusterCommand(do func(w *world, f []string) error) scriptCommand {
	return scriptCommand{do: func(w *world, _ *host, _ haven.VMID, f []string) error { return do(w, f) }}
}

var scriptCommands = map[string]scriptCommand{
	// cluster HOST… adds hosts; one whose name begins with w is a witness.
	"cluster": clusterCommand(func(w *world, f []string) error {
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
	"cap": clusterCommand(func(w *world, f []string) error {
		n, err := strconv.Atoi(f[1])
		w.cfg.PowerOffLimit = fencing.Limit{Count: n, Window: time.Hour}
		w.m = New(w.cfg)
		return err
	}),
	// host-cap N sets the power-off limit of each host.
	"host-cap": clusterCommand(func(w *world, f []string) error {
		n, err := strconv.Atoi(f[1])
		w.cfg.HostPowerOffLimit = fencing.Limit{Count: n, Window: time.Hour}
		w.m = New(w.cfg)
		return err
	}),
	// on-fails WHY…: hosts cannot be switched on.
	"on-fails": clusterCommand(func(w *world, f []string) error {
		w.powerOnError = strings.TrimSpace(strings.Join(f[1:], " "))
		return nil
	}),
	"action": hostCommand(func(w *world, h *host, f []string) {
		w.cfg.editHost(h.id, func(hc *HostConfig) { hc.Action = haven.FenceAction(f[2]) })
	}),
	"no-device": hostCommand(func(w *world, h *host, _ []string) {
		w.cfg.editHost(h.id, func(hc *HostConfig) { hc.HasFenceDevice = false })
	}),
	"memory": hostCommand(func(_ *world, h *host, f []string) { h.freeMiB, _ = strconv.ParseUint(f[2], 10, 64) }),
	"busy":   hostCommand(func(_ *world, h *host, f []string) { h.busy, _ = strconv.Atoi(f[2]) }),
	// run DURATION lets time pass.
	"run": clusterCommand(func(w *world, f []string) error {
		d, err := time.ParseDuration(f[1])
		w.run(d)
		return err
	}),
	// verdict HOST VERDICT [HOLD] sets the detector's result, until the next such command.
	"verdict": hostCommand(func(w *world, h *host, f []string) {
		h.verdict, h.hold = haven.Verdict(f[2]), haven.Hold{}
		if f[3] != "" {
			h.hold = haven.Hold{Reason: f[3], Detail: "says the detector", Since: w.now}
		}
		if h.verdict == haven.VerdictHealthy {
			h.verdict = ""
		}
	}),
	// watchdog HOST armed|uncountable|fires|lies declares its watchdog, makes the countdown impossible, resets the host,
	// or gives the proof of a reset while the host is on.
	"watchdog": hostCommand(func(w *world, h *host, f []string) {
		switch f[2] {
		case "armed":
			w.declareWatchdog(h)
		case "uncountable":
			h.watchdog = "its watchdog, armed with 30s, cannot be counted: store nfs1 has no reliable reader"
		case "fires":
			w.fireWatchdog(h)
		case "lies":
			w.proveByWatchdog(h)
		}
	}),
	"safety-limit": clusterCommand(func(w *world, f []string) error {
		w.safetyLimits = nil
		if f[1] != "" {
			w.safetyLimits = []haven.Hold{{Reason: f[1], Detail: "says the detector", Since: w.now}}
		}
		return nil
	}),
	// power-cut HOST: it loses power.
	"power-cut": hostCommand(func(w *world, h *host, _ []string) { w.off(h) }),
	// shut HOST: it has shut down cleanly, and is off. read-off HOST: its BMC confirms that.
	"shut": hostCommand(func(w *world, h *host, _ []string) {
		w.off(h)
		h.leave, h.verdict = haven.LeaveShutdown, haven.VerdictShutdown
	}),
	"read-off": hostCommand(func(_ *world, h *host, _ []string) { h.readOff = true }),
	"boot":     hostCommand(func(w *world, h *host, _ []string) { w.bootHost(h) }),
	"silent":   hostCommand(func(_ *world, h *host, _ []string) { h.network = false }),
	"heard":    hostCommand(func(_ *world, h *host, _ []string) { h.network, h.ignoresRequests = true, false }),
	"mute":     hostCommand(func(_ *world, h *host, _ []string) { h.ignoresRequests = true }),
	"partial":  hostCommand(func(_ *world, h *host, _ []string) { h.partial = true }),
	"whole":    hostCommand(func(_ *world, h *host, _ []string) { h.partial = false }),
	"leaving":  hostCommand(func(_ *world, h *host, f []string) { h.leave = haven.LeaveReason(f[2]) }),
	"refuses":  hostCommand(func(_ *world, h *host, f []string) { h.refuses = strings.TrimSpace(strings.Join(f[2:], " ")) }),
	"loses-directory": hostCommand(func(w *world, h *host, _ []string) {
		h.state, h.inc, h.registered = h.state+"x", 1, false
		clear(h.orders)
		w.register(h)
	}),
	// dormant HOST VM: libvirt does not run there, and has a definition of the VM.
	"dormant": hostCommand(func(_ *world, h *host, f []string) { h.partial, h.dormantVMs = true, []haven.VMID{vmID(f[2])} }),
	// orders HOST refuse|fail|lock|unknown|lose|obey sets the result of orders there.
	"orders":      hostCommand(func(_ *world, h *host, f []string) { h.onOrder = f[2] }),
	"starts-take": hostCommand(func(_ *world, h *host, f []string) { h.startTakes, _ = time.ParseDuration(f[2]) }),
	// started VM HOST: the start with an unknown result succeeds. ended VM HOST: it fails.
	"started": vmCommand(func(w *world, h *host, id haven.VMID, _ []string) { w.carryOut(h, h.orders[id].order) }),
	// set VM JSON overrides the VM's policy.
	"set": clusterCommand(func(w *world, f []string) error {
		c := ledger.SetOverride{VM: vmID(f[1]), By: "op", At: w.now}
		if err := json.Unmarshal([]byte(strings.Join(f[2:], " ")), &c.Set); err != nil {
			return err
		}
		return errors.Join(c.Set.Validate(), w.apply(c))
	}),
	// retry VM is an operator's request to start it now.
	"retry": clusterCommand(func(w *world, f []string) error {
		vm := w.state.VMs[vmID(f[1])]
		return w.apply(ledger.RetryVM{VM: vm.ID, Epoch: vm.Epoch, By: "op", At: w.now})
	}),
	// start VM is an operator's request to start a VM that its user had stopped.
	"start": clusterCommand(func(w *world, f []string) error {
		vm := w.state.VMs[vmID(f[1])]
		return w.apply(ledger.StartVM{VM: vm.ID, Epoch: vm.Epoch, By: "op", At: w.now})
	}),
	"ended": vmCommand(func(_ *world, h *host, id haven.VMID, _ []string) { delete(h.starting, id) }),
	"answers": vmCommand(func(_ *world, h *host, id haven.VMID, f []string) {
		o := h.orders[id]
		o.status, o.detail = haven.OrderStatus(f[3]), ""
		h.orders[id] = o
	}),
	// bmc off|fails|slow DURATION sets how the BMCs behave.
	"bmc": clusterCommand(func(w *world, f []string) error {
		after, err := 2*time.Second, error(nil)
		if f[2] != "" {
			after, err = time.ParseDuration(f[2])
		}
		w.fence = func(*host) (bool, time.Duration, string) {
			return f[1] == "off", after, map[bool]string{true: "off, read twice", false: "the BMC does not answer"}[f[1] == "off"]
		}
		return err
	}),
	// heartbeat HOST fresh|old|incomplete|other-boot VM… sets the list of VMs in its heartbeat.
	"heartbeat": hostCommand(func(w *world, h *host, f []string) {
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
		h.heartbeat, h.agentListed = b, nil
	}),
	// agent-had HOST VM… sets what its agent listed before it stopped reporting.
	"agent-had": hostCommand(func(_ *world, h *host, f []string) {
		for _, name := range f[2:] {
			if name != "" {
				h.agentListed = append(h.agentListed, vmID(name))
			}
		}
	}),
	// old-report HOST freezes its report of VMs and memory.
	"old-report": hostCommand(func(w *world, h *host, _ []string) { old := w.view(h); h.frozenReport = &old }),
	// disowned HOST: the ledger rejects its reports.
	"disowned":   hostCommand(func(_ *world, h *host, _ []string) { h.reportsRejected = true }),
	"new-report": hostCommand(func(_ *world, h *host, _ []string) { h.frozenReport = nil }),
	// vm NAME HOST [MIB] defines a VM and starts it.
	"vm": vmCommand(func(w *world, h *host, _ haven.VMID, f []string) {
		mib, _ := strconv.ParseUint(f[3], 10, 64)
		w.addVM(f[1], h, max(mib, 1024))
	}),
	"user-stops": vmCommand(func(w *world, h *host, id haven.VMID, _ []string) {
		w.wantedRunning[id] = false
		w.set(h, id, haven.VMShutOff, "destroyed")
	}),
	"user-starts": vmCommand(func(w *world, h *host, id haven.VMID, _ []string) {
		w.wantedRunning[id] = true
		w.set(h, id, haven.VMRunning, "")
	}),
	"undefines": vmCommand(func(w *world, h *host, id haven.VMID, _ []string) { w.wantedRunning[id] = false; delete(h.vms, id) }),
	// redefines VM HOST TEXT [NAME]: virsh define, a snapshot that changes a disk's path,
	// or virsh domrename.
	"redefines": vmCommand(func(w *world, h *host, id haven.VMID, f []string) {
		w.definitionTexts[id] = f[3]
		info := h.vms[id]
		info.DefinitionSHA, info.Name = w.definitionOf(id).SHA, cmp.Or(f[4], info.Name)
		h.vms[id] = info
	}),
	// tpm VM HOST: it has an emulated TPM.
	"tpm": vmCommand(func(w *world, h *host, id haven.VMID, _ []string) {
		if w.tpms == nil {
			w.tpms = map[haven.VMID]bool{}
		}
		w.tpms[id], w.definitionTexts[id] = true, w.names[id]+" with a TPM"
		info := h.vms[id]
		info.DefinitionSHA = w.definitionOf(id).SHA
		h.vms[id] = info
	}),
	// in-trouble VM HOST io-error|heartbeat VALUE writes that policy into its definition.
	"in-trouble": vmCommand(func(w *world, h *host, id haven.VMID, f []string) {
		p := w.policies[id]
		if f[3] == "io-error" {
			p.IOError = haven.IOErrorPolicy(f[4])
		} else {
			p.Heartbeat = haven.HeartbeatPolicy(f[4])
		}
		w.policies[id], w.definitionTexts[id] = p, w.names[id]+f[3]+f[4]
		info := h.vms[id]
		info.DefinitionSHA = w.definitionOf(id).SHA
		h.vms[id] = info
	}),
	// lacks HOST [DISK]: the disk cannot be read there. remediations HOST refuse|fails-again|forget sets their result.
	"lacks":        hostCommand(func(_ *world, h *host, f []string) { h.lacks = map[string]bool{f[2]: true} }),
	"remediations": hostCommand(func(_ *world, h *host, f []string) { h.onRemediation = f[2] }),
	// transient VM HOST: undefined while it runs.
	"transient": vmCommand(func(_ *world, h *host, id haven.VMID, _ []string) {
		info := h.vms[id]
		info.Persistent = false
		h.vms[id] = info
	}),
	"crashes": vmCommand(func(w *world, h *host, id haven.VMID, _ []string) { w.set(h, id, haven.VMCrashed, "crashed") }),
	// state VM HOST STATE [REASON] sets the state that libvirt reports.
	"state": vmCommand(func(w *world, h *host, id haven.VMID, f []string) { w.set(h, id, haven.VMState(f[3]), f[4]) }),
	// image VM gives a VM an image in /srv. It must come before the VM.
	"image": clusterCommand(func(w *world, f []string) error {
		if w.needs == nil {
			w.needs = map[haven.VMID]haven.VMNeeds{}
		}
		w.needs[vmID(f[1])] = haven.VMNeeds{Listed: true, Writes: []haven.WritableDisk{{Name: "/srv/" + f[1], ID: f[1]}}}
		return nil
	}),
	// srv-used PERCENT sets how full the hosts measure /srv.
	"srv-used": clusterCommand(func(w *world, f []string) error {
		percent, err := strconv.Atoi(f[1])
		w.shortages = SpaceShortages{}
		for _, name := range w.names {
			if percent > 90 {
				w.shortages["/srv/"+name] = SpaceShortage{Mount: "/srv", PercentUsed: percent, Full: percent == 100}
			}
		}
		return err
	}),
	// no-space VM HOST: the VM is paused, and its host knows that its image could not grow.
	"no-space": vmCommand(func(w *world, h *host, id haven.VMID, f []string) {
		w.set(h, id, haven.VMPaused, "io-error")
		info := h.vms[id]
		info.FullDisk = "/srv/" + f[1]
		h.vms[id] = info
	}),
	// guest-hangs VM HOST: the guest hangs while the VM runs.
	"guest-hangs": vmCommand(func(_ *world, h *host, id haven.VMID, _ []string) { h.hungGuests[id] = true }),
	// runs VM HOST: the VM runs there, against the rules or after a migration.
	"runs": vmCommand(func(w *world, h *host, id haven.VMID, f []string) {
		h.vms[id] = haven.VMInfo{ID: id, Name: f[1], State: haven.VMRunning, Persistent: true, MemoryMiB: 1024, DefinitionSHA: definition(f[1]).SHA}
	}),
	"migrated": vmCommand(func(w *world, h *host, id haven.VMID, _ []string) { w.set(h, id, haven.VMShutOff, "migrated") }),
	// master elects a new master. The results of the old one's actions are dropped.
	"master": clusterCommand(func(w *world, _ []string) error { w.newMaster(); return nil }),
	// disarm [now]
	"disarm": clusterCommand(func(w *world, f []string) error {
		return w.apply(ledger.SetArmed{By: "op", At: w.now, Now: f[1] == "now"})
	}),
	// maintenance HOST on|off
	"maintenance": hostCommand(func(w *world, h *host, f []string) {
		_ = w.apply(ledger.SetMaintenance{Host: h.id, On: f[2] == "on", By: "op", Reason: "new fans", At: w.now})
	}),
	// quarantine HOST [WHY] sets the detector's quarantine of a host that flaps.
	"quarantine": hostCommand(func(_ *world, h *host, f []string) { h.quarantine = strings.TrimSpace(strings.Join(f[2:], " ")) }),
	// response isolation|storage-lost HOST… switches a response on.
	"response": clusterCommand(func(w *world, f []string) error {
		for _, id := range f[2:] {
			if id != "" && f[1] == ResponseIsolation {
				w.cfg.editHost(haven.HostID(id), func(hc *HostConfig) { hc.StopsIsolated = true })
			} else if id != "" {
				w.cfg.editHost(haven.HostID(id), func(hc *HostConfig) { hc.StopsStorageLost = true })
			}
		}
		return nil
	}),
	// answer VM isolation|storage-lost|priority|only VALUE is an operator's override for one VM.
	"answer": clusterCommand(func(w *world, f []string) error {
		override := &ledger.Override{By: "op"}
		switch f[2] {
		case ResponseIsolation:
			override.Policy.Isolation = haven.IsolationPolicy(f[3])
		case "priority":
			override.Policy.Priority = haven.Priority(f[3])
		case "only":
			override.Policy.AllowedHosts = []haven.HostID{haven.HostID(f[3])}
		default:
			override.Policy.StorageLost = haven.StorageLostPolicy(f[3])
		}
		if w.state.Overrides == nil {
			w.state.Overrides = map[haven.VMID]*ledger.Override{}
		}
		w.state.Overrides[vmID(f[1])] = override
		return override.Policy.Validate()
	}),
	// autostart VM HOST enables the VM's autostart.
	"autostart": vmCommand(func(_ *world, h *host, id haven.VMID, _ []string) {
		info := h.vms[id]
		info.Autostart = true
		h.vms[id] = info
	}),
	// keeps HOST: libvirt fails to disable autostart. lets HOST: it succeeds again.
	"keeps": hostCommand(func(_ *world, h *host, _ []string) { h.keepsAutostart = true }),
	"lets":  hostCommand(func(_ *world, h *host, _ []string) { h.keepsAutostart = false }),
	// stops HOST stuck|forget sets the result of stops there.
	"stops": hostCommand(func(_ *world, h *host, f []string) { h.onStop = f[2] }),
	// hangs HOST [STORE]: an operation on the store hangs there, so a process that has ended may still have a write in
	// flight.
	"hangs": hostCommand(func(_ *world, h *host, f []string) { h.hungStore = f[2] }),
	// releases HOST: it has stopped its VMs, and a fresh heartbeat reports that.
	"releases": hostCommand(func(w *world, h *host, f []string) {
		h.heartbeat = &knowledge.Heartbeat{Complete: f[2] != "incomplete", Boot: h.boot, Listed: at(w.now), StoppingForIsolation: true}
		for id, info := range h.vms {
			if f[2] == "still" && info.State.Present() {
				h.heartbeat.VMs = append(h.heartbeat.VMs, id)
			} else if info.State.Present() {
				h.released[id] = true
				w.set(h, id, haven.VMShutOff, "destroyed")
			}
		}
	}),
	// protect VM yes|no|default is an operator's override of the protection.
	"protect": clusterCommand(func(w *world, f []string) error {
		return w.apply(ledger.SetOverride{VM: vmID(f[1]), Protect: ledger.Protection(f[2]), By: "op", At: w.now})
	}),
	// opt-in: only VMs that an operator chose are protected. policy VM HOST: its definition has a haven element.
	"opt-in": clusterCommand(func(w *world, _ []string) error { w.cfg.ProtectAll = false; w.m = New(w.cfg); return nil }),
	"policy": vmCommand(func(_ *world, h *host, id haven.VMID, _ []string) {
		info := h.vms[id]
		info.HasPolicy = true
		h.vms[id] = info
	}),
	"arm": clusterCommand(func(w *world, _ []string) error { return w.apply(ledger.SetArmed{Armed: true, By: "op", At: w.now}) }),
	"confirm": hostCommand(func(w *world, h *host, _ []string) {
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
	"restore": clusterCommand(func(w *world, _ []string) error {
		for _, h := range w.hosts {
			h.registered = false
		}
		return w.apply(ledger.Found{Cluster: "c", Generation: w.state.Generation + 1, By: "op", At: w.now})
	}),
	// backup copies the ledger. restore-backup replaces the ledger with the copy; with "alone", the current ledger is
	// lost.
	"backup": clusterCommand(func(w *world, _ []string) (err error) { w.backup, err = json.Marshal(w.state); return err }),
	"restore-backup": clusterCommand(func(w *world, f []string) error {
		for _, h := range w.hosts {
			h.registered = false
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
		w.newMaster()
		return nil
	}),
	// show logs the state of all VMs and incidents.
	"show": clusterCommand(func(w *world, _ []string) error {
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
