package imageguard

import (
	"slices"
	"testing"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/testkit/must"
	"github.com/haven-ha/haven/vmrestart/libvirt"
)

func TestWhatAKeeperProtects(t *testing.T) {
	files := libvirt.VMFiles{Owned: []string{"image", "nvdimm"}, Memory: []string{"nvdimm"}, TPM: "tpm"}
	ran := libvirt.Ending{Launched: true}
	transient := libvirt.Ending{Launched: true, Transient: true}
	for name, tt := range map[string]struct {
		stop             stop
		always, ifLocked []string
	}{
		"ordinary stop":            {stop{Ending: ran, changesOwners: true}, nil, files.Owned},
		"known second copy":        {stop{Ending: ran, changesOwners: true, contested: true}, files.Owned, nil},
		"dynamic_ownership is off": {stop{Ending: ran, contested: true}, nil, nil},
		"migration":                {stop{Launched: true, Migration: true, changesOwners: true}, files.Memory, nil},
		"refused start":            {stop{changesOwners: true}, nil, nil},
		"refused transient VM":     {stop{Transient: true, changesOwners: true}, []string{"tpm"}, nil},
		"transient VM":             {stop{Ending: transient}, nil, []string{"tpm"}},
		"protected transient VM":   {stop{Ending: transient, protected: true}, []string{"tpm"}, nil},
	} {
		j := planJob(files, tt.stop)
		byRisk := map[bool][]string{j.OwnersAtRisk: slices.Clone(j.Owners)}
		if j.TPM != "" {
			byRisk[j.TPMAtRisk] = append(byRisk[j.TPMAtRisk], j.TPM)
		}
		if !slices.Equal(byRisk[true], tt.always) || !slices.Equal(byRisk[false], tt.ifLocked) {
			t.Errorf("%s: %+v", name, j)
		}
	}
}

func TestContestedMarksAreReplaced(t *testing.T) {
	dir := Dir(t.TempDir() + "/run")
	must.NoError(t, dir.SetContested([]haven.VMID{"a", "b"}))
	must.NoError(t, dir.SetContested([]haven.VMID{"b"}))
	if dir.isContested("a") || !dir.isContested("b") {
		t.Error("want only b marked")
	}
}

func TestStartMayBeAMigrationIfNoMarkCanBeMade(t *testing.T) {
	if Dir(t.TempDir()).takeIncoming("db") {
		t.Error("a start without a mark passes for a migration")
	}
	if !Dir("/dev/null/marks").takeIncoming("db") {
		t.Error("a start is taken for no migration, although its mark could not have been made")
	}
}

func TestMigrationThatOnlyTheScriptSawIsIncoming(t *testing.T) {
	g := Guard{Dir: Dir(t.TempDir()), AnnouncedByScript: func(id haven.VMID) bool { return id == "db" }}
	if !g.mayBeIncoming("db") || g.mayBeIncoming("web") {
		t.Error("want only db taken for a migration")
	}
}
