package hook

import (
	"context"
	"errors"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/config"
	"github.com/haven-ha/haven/internal/testkit/must"
	"github.com/haven-ha/haven/vmrestart/libvirt"
)

const (
	db    = "11111111-2222-4333-8444-555555555555"
	dbXML = `<domain type='kvm'><name>db</name><uuid>` + db + `</uuid><memory>1024</memory><os><type>hvm</type></os></domain>`
)

func withoutAgent(t *testing.T, mode config.GuardMode) (Hook, Dir) {
	h := Hook{DataDir: t.TempDir(), ConfigFile: filepath.Join(t.TempDir(), "haven.yaml"), RunDir: t.TempDir(), DefinitionsDir: t.TempDir()}
	h.PassDir = t.TempDir()
	must.NoError(t, DirIn(h.DataDir).Save(GuardState{Socket: filepath.Join(h.RunDir, "none"), Mode: mode, Protected: []haven.VMID{db}}))
	return h, DirIn(h.DataDir)
}

func TestWithoutAnAnswer(t *testing.T) {
	nova := strings.Replace(dbXML, "<os>", `<metadata><instance xmlns="http://openstack.org/xmlns/libvirt/nova/1.1"/></metadata><os>`, 1)
	for name, tt := range map[string]struct {
		mode              config.GuardMode
		xml               string
		refused, recorded bool
	}{
		"enforce":     {config.GuardEnforce, dbXML, true, false},
		"warn":        {config.GuardWarn, dbXML, false, true},
		"off":         {config.GuardOff, dbXML, false, false},
		"unprotected": {config.GuardEnforce, strings.Replace(dbXML, "1111", "9999", 1), false, false},
		"managed":     {config.GuardEnforce, nova, false, false},
	} {
		h, dir := withoutAgent(t, tt.mode)
		err, recorded := h.Run(t.Context(), "prepare", []byte(tt.xml)), false
		must.NoError(t, dir.DrainRecords(func(Record) error { recorded = true; return nil }))
		if (err != nil) != tt.refused || recorded != tt.recorded {
			t.Errorf("%s: %v; recorded: %t", name, err, recorded)
		}
	}
}

func TestExemptions(t *testing.T) {
	h, dir := withoutAgent(t, config.GuardEnforce)
	starts := func(after string, want bool) {
		t.Helper()
		if err := h.Run(t.Context(), "prepare", []byte(dbXML)); (err == nil) != want {
			t.Errorf("after %s: %v", after, err)
		}
	}
	announce, longAgo := func() { must.NoError(t, h.Run(t.Context(), "migrate", []byte(dbXML))) }, time.Now().Add(-time.Hour)
	announce()
	starts("an announced migration", true)
	starts("that migration", false)
	announce()
	must.NoError(t, os.Chtimes(filepath.Join(h.RunDir, db), longAgo, longAgo))
	starts("a failed migration", false)
	announce()
	must.NoError(t, os.WriteFile(filepath.Join(h.DefinitionsDir, "db.xml"), nil, 0o600))
	starts("an offline migration", false)

	must.NoError(t, h.AllowNextStart(Record{VM: db, By: "ann", At: longAgo}))
	starts("an expired override", false)
	must.NoError(t, h.AllowNextStart(Record{VM: db, By: "bob", At: time.Now()}))
	starts("an override", true)
	starts("a used override", false)
	audited := ""
	for _, full := range []error{os.ErrInvalid, nil, nil} {
		_ = dir.DrainRecords(func(r Record) error { audited += r.By + " "; return full })
	}
	if audited != "ann bob ann bob " {
		t.Errorf("offered to the audit log: %s", audited)
	}
}

func TestHookTestAdvisesNoOverride(t *testing.T) {
	h, dir := withoutAgent(t, config.GuardEnforce)
	must.NoError(t, dir.Save(GuardState{Socket: filepath.Join(h.RunDir, "none"), Mode: config.GuardEnforce, Protected: []haven.VMID{libvirt.HookTestVM}}))
	err := h.Run(t.Context(), "prepare", []byte(strings.Replace(dbXML, db, string(libvirt.HookTestVM), 1)))
	if err == nil || strings.Contains(err.Error(), "--allow-start") || strings.Contains(err.Error(), "\n") {
		t.Errorf("got %v, want a refusal on one line", err)
	}
}

// P1, P12: only the protected VM is refused, and the override works and is audited.
func TestDamagedDataDirectory(t *testing.T) {
	state := func(text string) func(string) error {
		return func(data string) error { return os.WriteFile(DirIn(data).path(savedName), []byte(text), 0o600) }
	}
	for name, damage := range map[string]func(data string) error{
		"empty state":  state(""),
		"cut short":    state(`{"mode":"off","protected":[`),
		"other JSON":   state("{}"),
		"missing":      os.RemoveAll,
		"no directory": func(data string) error { return errors.Join(os.RemoveAll(data), os.WriteFile(data, nil, 0o600)) },
	} {
		t.Run(name, func(t *testing.T) {
			h, dir := withoutAgent(t, config.GuardEnforce)
			saved, err := dir.Load()
			must.NoError(t, errors.Join(err, os.WriteFile(h.ConfigFile, nil, 0o600), h.SaveCopy(saved), damage(h.DataDir)))
			must.NoError(t, h.Run(t.Context(), "prepare", []byte(strings.Replace(dbXML, "1111", "9999", 1))))
			wantRefusal(t, h, "--allow-start "+db)
			must.NoError(t, h.AllowNextStart(Record{VM: db, By: "ann", At: time.Now()}))
			must.NoError(t, h.Run(t.Context(), "prepare", []byte(dbXML)))
			wantRefusal(t, h, "it is protected")
			audited := ""
			_ = h.DrainRecords(func(r Record) error { audited += r.By; return nil })
			if audited != "ann" {
				t.Errorf("offered to the audit log: %q", audited)
			}
		})
	}
}

func wantRefusal(t *testing.T, h Hook, text string) string {
	t.Helper()
	err := h.Run(t.Context(), "prepare", []byte(dbXML))
	if err == nil || !strings.Contains(err.Error(), text) {
		t.Fatalf("got %v, want a refusal with %q", err, text)
	}
	return err.Error()
}

func serve(t *testing.T, socket string, result error) {
	l, err := net.Listen("unix", socket)
	must.NoError(t, err)
	go Serve(t.Context(), l, func(context.Context, StartRequest) error { return result })
}

func TestDamagedStateWithoutACopy(t *testing.T) {
	h, dir := withoutAgent(t, config.GuardEnforce)
	socket := filepath.Join(h.RunDir, "api")
	local := "cluster: prod\ngossip: {key_file: /k}\napi: {ca_file: /a, cert_file: /c, key_file: /k, socket: " + socket + "}\n"
	must.NoError(t, os.WriteFile(h.ConfigFile, []byte(local), 0o600))
	_, err := config.LoadLocal(h.ConfigFile)
	must.NoError(t, err)
	must.NoError(t, os.Remove(dir.path(savedName)))
	must.NoError(t, h.Run(t.Context(), "prepare", []byte(dbXML))) // Haven is not set up.

	must.NoError(t, os.WriteFile(dir.path(savedName), nil, 0o600))
	wantRefusal(t, h, "cannot be read")

	link := filepath.Join(h.DefinitionsDir, "autostart", "db.xml")
	must.NoError(t, errors.Join(os.Mkdir(filepath.Dir(link), 0o700), os.Symlink("../db.xml", link)))
	must.NoError(t, h.Run(t.Context(), "prepare", []byte(dbXML)))
	must.NoError(t, os.Remove(link))

	serve(t, socket+".hook", nil)
	must.NoError(t, h.Run(t.Context(), "prepare", []byte(dbXML)))
}

func TestNoOverrideIsOfferedForADestructiveStart(t *testing.T) {
	for refusal, offered := range map[error]bool{DataLossError("it is running on b"): false, errors.New("no master answers"): true} {
		h, _ := withoutAgent(t, config.GuardEnforce)
		serve(t, filepath.Join(h.RunDir, "none"), refusal)
		if text := wantRefusal(t, h, refusal.Error()); strings.Contains(text, "--allow-start") != offered {
			t.Errorf("want an override: %t; got %s", offered, text)
		}
	}
}

func TestNewerOfStateAndCopyIsUsed(t *testing.T) {
	for serial, want := range map[int64]string{0: "state", 1: "copy", 3: "state"} {
		h, dir := withoutAgent(t, config.GuardEnforce)
		must.NoError(t, os.WriteFile(h.ConfigFile, nil, 0o600))
		must.NoError(t, dir.Save(GuardState{Mode: config.GuardEnforce, Sum: "state", Serial: serial}))
		must.NoError(t, h.SaveCopy(GuardState{Mode: config.GuardEnforce, Sum: "copy", Serial: 2}))
		if got, err := h.Load(); err != nil || got.Sum != want {
			t.Errorf("serial %d: got %+v, %v; want the %s", serial, got, err, want)
		}
	}
}

func TestUnreadableDefinitionIsLeftToTheScript(t *testing.T) {
	h, _ := withoutAgent(t, config.GuardEnforce)
	if err := h.Run(t.Context(), "prepare", nil); !errors.Is(err, ErrUnchecked) {
		t.Errorf("got %v, want %v", err, ErrUnchecked)
	}
}

func TestOrderedStartNeedsNoAnswer(t *testing.T) {
	h, _ := withoutAgent(t, config.GuardEnforce)
	h.Script = h.RunDir // It only has to exist.
	must.NoError(t, h.AllowOrderedStart(db))
	must.NoError(t, h.Run(t.Context(), "prepare", []byte(dbXML)))
	must.NoError(t, h.EndOrderedStart(db))
	wantRefusal(t, h, "it is protected")
}

// P1: a start after a migration that failed at its beginning is not taken for that migration.
func TestOldAnnouncementDoesNotReplaceAnAnswer(t *testing.T) {
	h, _ := withoutAgent(t, config.GuardEnforce)
	must.NoError(t, h.Run(t.Context(), "migrate", []byte(dbXML)))
	earlier := time.Now().Add(-2 * certainMigrationWindow)
	must.NoError(t, os.Chtimes(filepath.Join(h.RunDir, db), earlier, earlier))
	wantRefusal(t, h, "it is protected")
}

func TestStateWithoutDisksOpens(t *testing.T) {
	h, dir := withoutAgent(t, config.GuardEnforce)
	older := `{"socket":"` + h.RunDir + `/none","mode":"enforce","protected":["` + db + `"],"sum":"1.7.a","serial":5}`
	must.NoError(t, os.WriteFile(dir.path(savedName), []byte(older), 0o600))
	wantRefusal(t, h, "it is protected")
	must.NoError(t, h.Run(t.Context(), "prepare", []byte(rescueXML(fileDisk("/srv/db.img")))))
}
