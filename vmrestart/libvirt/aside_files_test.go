package libvirt

import (
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	lv "github.com/digitalocean/go-libvirt"

	"github.com/haven-ha/haven/internal/testkit/must"
	"github.com/haven-ha/haven/vmrestart"
)

func TestAsideFilesListsAllThatHavenSavesAndNothingElse(t *testing.T) {
	saveDir := t.TempDir()
	client := New(Options{SaveDir: saveDir, Log: slog.New(slog.DiscardHandler)})
	defer client.Close()
	h := Hypervisor{Client: client, AsideDir: filepath.Join(t.TempDir(), "set-aside")}
	d := lv.Domain{Name: "web", UUID: lv.UUID{1}}
	id, xml := VMIDOf(d.UUID), []byte("<domain/>")
	saveMemory := func() {
		must.NoError(t, os.WriteFile(filepath.Join(saveDir, "web.save"), nil, 0o600))
		must.NoError(t, setSavedImageAside(saveDir, h.AsideDir, d.Name, id))
	}

	saveMemory() // Without the directory, the image stays in libvirt's.
	must.NoError(t, backUpDefinition(h.AsideDir, d.Name, id, xml))
	definition := definitionFile(h.AsideDir, d.Name, id, xml)
	must.NoError(t, os.Chtimes(definition, time.Time{}, time.Unix(1, 0)), backUpDefinition(h.AsideDir, d.Name, id, xml))
	saveMemory()
	for _, kind := range historyKinds {
		must.NoError(t, client.backUpEntries(d, h.AsideDir, kind.name, []vmrestart.HistoryEntry{{Name: "s", XML: "<s/>"}}))
	}
	for _, users := range []string{definition + ".mine", filepath.Join(h.AsideDir, "web.xml"), filepath.Join(saveDir, "web.save")} {
		must.NoError(t, os.WriteFile(users, nil, 0o600))
	}

	var kinds []string
	for _, f := range must.Value(h.AsideFiles())(t) {
		kinds = append(kinds, f.Kind)
		if f.VM != id || f.Modified.Unix() == 1 {
			t.Errorf("it lists %+v", f)
		}
	}
	slices.Sort(kinds)
	if want := []string{"checkpoints", "save", "set-aside", "snapshots", "xml"}; !slices.Equal(kinds, want) {
		t.Errorf("it lists %v, want %v", kinds, want)
	}
}
