package hook

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/config"
	"github.com/haven-ha/haven/internal/testkit/must"
)

// hangs stands for a havend that the script has to kill.
const hangs = "exec sleep 600"

// installScript installs the shipped script with the files of h. program replaces havend, which is missing if it is empty.
func installScript(t *testing.T, program string) Hook {
	h, _ := withoutAgent(t, config.GuardEnforce)
	dir := t.TempDir()
	h.Script, h.ScriptList = filepath.Join(dir, "haven"), filepath.Join(dir, "list")
	system := System("", "")
	changes := []string{"/etc/haven", dir, system.ScriptList, h.ScriptList, system.PassDir, h.PassDir}
	if program == hangs {
		changes = append(changes, `KILL "$limit"`, "KILL 0.05")
	}
	script := must.Value(os.ReadFile("../../../packaging/libvirt-hook"))(t)
	must.NoError(t, os.WriteFile(h.Script, []byte(strings.NewReplacer(changes...).Replace(string(script))), 0o600))
	must.NoError(t, os.WriteFile(dir+"/libvirt-hook.conf", []byte("HAVEND="+dir+"/havend"), 0o600))
	if program != "" {
		must.NoError(t, os.WriteFile(dir+"/havend", []byte("#!/bin/sh\n"+program), 0o700))
	}
	return h
}

// scriptAllows runs the script as libvirt does, which would take its output for a definition.
func scriptAllows(t *testing.T, h Hook, operation, xml string) bool {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), "sh", h.Script, "db", operation, "begin", "-")
	cmd.Stdin = strings.NewReader(xml)
	out, err := cmd.Output()
	if len(out) > 0 {
		t.Errorf("%s: the script prints %q", operation, out)
	}
	return err == nil
}

func enforcedState() GuardState {
	disks := haven.VMDisks{Writes: []haven.WritableDisk{byPath("/srv/db&1.img"), byPath("rbd:vms/db")}, Backing: []haven.WritableDisk{byPath("/srv/base.img")}}
	return GuardState{Mode: config.GuardEnforce, Host: "h3", Protected: []haven.VMID{db}, Disks: map[haven.VMID]haven.VMDisks{db: disks}}
}

// libvirt kills a running VM if the script fails at reconnect.
func TestScriptFailsOnlyToRefuseAStart(t *testing.T) {
	refuses := fmt.Sprint("echo text; exit ", ExitRefused)
	for _, program := range []string{"echo text", refuses, "", "exit 1", "kill -9 $$", hangs} {
		h := installScript(t, program)
		for _, mode := range []config.GuardMode{config.GuardEnforce, config.GuardWarn} {
			state := enforcedState()
			state.Mode = mode
			must.NoError(t, h.SaveScriptList(state))
			refusal := program == refuses || (program != "echo text" && mode == config.GuardEnforce)
			for op := range strings.FieldsSeq("restore prepare start started stopped release migrate reconnect attach") {
				want := !refusal || (op != "prepare" && op != "restore")
				if got := scriptAllows(t, h, op, dbXML); got != want {
					t.Errorf("%s with %q in the mode %s: allowed is %t", op, program, mode, got)
				}
			}
		}
	}
}

func TestScriptPassesTheDefinitionOn(t *testing.T) {
	h := installScript(t, `cat >"$0.xml"`)
	xml := rescueXML("\n  <x a='$HOME `id` \\'/>\nEND\n") + "\n"
	scriptAllows(t, h, "prepare", xml)
	if got := must.Value(os.ReadFile(filepath.Join(filepath.Dir(h.Script), "havend.xml")))(t); string(got) != xml {
		t.Errorf("havend got %q, want %q", got, xml)
	}
}

// P1, P12: without havend, the script refuses only what may be in use, and Haven can still move it.
func TestScriptAloneGuardsVMsAndDisks(t *testing.T) {
	h := installScript(t, "exit 1")
	must.NoError(t, h.SaveScriptList(enforcedState()))
	starts := func(what, xml string, want bool) {
		t.Helper()
		if got := scriptAllows(t, h, "prepare", xml); got != want {
			t.Errorf("%s: allowed is %t", what, got)
		}
	}
	starts("an unrelated VM", rescueXML(fileDisk("/srv/base.img.copy")), true)
	starts("a protected VM's disk", rescueXML(fileDisk("/srv/db&amp;1.img")), false)
	starts("its network disk", rescueXML("<disk><source protocol='rbd' name='vms/db'/></disk>"), false)
	starts("its template", rescueXML(fileDisk("/srv/base.img")), false)

	must.NoError(t, h.AllowOrderedStart(db))
	starts("Haven's own start", dbXML, true)
	starts("its second attempt", dbXML, true)
	longAgo := time.Now().Add(-time.Hour)
	must.NoError(t, os.Chtimes(h.passPath(orderedPass, db), longAgo, longAgo))
	starts("after the agent has crashed in a start", dbXML, false)

	scriptAllows(t, h, "migrate", dbXML)
	starts("a migration", dbXML, true)
	starts("after the migration", dbXML, false)

	scriptAllows(t, h, "migrate", dbXML)
	justBefore := time.Now().Add(-10 * time.Second)
	must.NoError(t, os.Chtimes(h.passPath(migrationPass, db), justBefore, justBefore))
	starts("after a migration that failed", dbXML, false)

	must.NoError(t, h.AllowNextStart(Record{VM: db, By: "ann", At: time.Now()}))
	starts("an override", dbXML, true)
	starts("a used override", dbXML, false)

	must.NoError(t, h.SaveScriptList(GuardState{Mode: config.GuardEnforce}))
	starts("nothing is protected", dbXML, true)
}

// P12: havend has failed at "migrate", and works again at "prepare".
func TestHavendTakesTheScriptsAnnouncement(t *testing.T) {
	h := installScript(t, "exit 1")
	scriptAllows(t, h, "migrate", dbXML)
	if _, announced := (realHost{h}).TakeAnnouncement(StartRequest{VM: db, Name: "db"}); !announced || !h.HasMigrationPass(db) {
		t.Error("the migration is taken for a start by hand")
	}
}

// P1, P12: the host has lost its data directory and the copy beside its configuration.
func TestScriptListReplacesBothLostCopies(t *testing.T) {
	h := installScript(t, "")
	local := "cluster: prod\ngossip: {key_file: /k}\napi: {ca_file: /a, cert_file: /c, key_file: /k, socket: " + h.RunDir + "/api}\n"
	must.NoError(t, os.WriteFile(h.ConfigFile, []byte(local), 0o600))
	must.NoError(t, h.SaveScriptList(enforcedState()))
	must.NoError(t, os.RemoveAll(h.DataDir))
	wantRefusal(t, h, "it is protected")
	must.NoError(t, h.Run(t.Context(), "prepare", []byte(rescueXML(""))))
	must.NoError(t, h.AllowNextStart(Record{VM: db, By: "ann", At: time.Now()}))
	must.NoError(t, h.Run(t.Context(), "prepare", []byte(dbXML)))
}

// P1, P10: the disks stay guarded, also after the agent has saved what it found in the script's list.
func TestScriptListKeepsTheDisksOfBothLostCopies(t *testing.T) {
	h := installScript(t, "")
	local := "cluster: prod\ngossip: {key_file: /k}\napi: {ca_file: /a, cert_file: /c, key_file: /k, socket: " + h.RunDir + "/api}\n"
	must.NoError(t, os.WriteFile(h.ConfigFile, []byte(local), 0o600))
	must.NoError(t, h.SaveScriptList(enforcedState()))
	must.NoError(t, os.RemoveAll(h.DataDir))
	const refused, allowed = "belongs to a protected VM", "<nil>"
	for disk, want := range map[string]string{
		fileDisk("/srv/db&amp;1.img"): refused,
		fileDisk("/srv/base.img"):     refused,
		"<disk type='network'><source protocol='rbd' name='vms/db'/></disk>": refused,
		fileDisk("/srv/base.img", "<readonly/>"):                             allowed,
		fileDisk("/srv/other.img"):                                           allowed,
	} {
		if err := h.Run(t.Context(), "prepare", []byte(rescueXML(disk))); !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("%s: got %v, want %s", disk, err, want)
		}
	}
	loaded := must.Value(h.Load())(t)
	loaded.Host = "h3"
	if got, want := loaded.scriptLines(), enforcedState().scriptLines(); !slices.Equal(got, want) {
		t.Errorf("the list is saved again as %q, want %q", got, want)
	}
}
