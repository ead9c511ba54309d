package hook

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/config"
	"github.com/haven-ha/haven/internal/sys/diskid"
	"github.com/haven-ha/haven/internal/sys/fileid"
	"github.com/haven-ha/haven/internal/testkit/must"
)

const rescue = "99999999-2222-4333-8444-555555555555"

// rescueXML defines an unprotected VM.
func rescueXML(disk string) string {
	return strings.NewReplacer(db, rescue, "<name>db", "<name>rescue", "</domain>", "<devices>"+disk+"</devices></domain>").Replace(dbXML)
}

func fileDisk(path string, more ...string) string {
	return "<disk type='file' device='disk'><source file='" + path + "'/>" + strings.Join(more, "") + "</disk>"
}

func byPath(path string) haven.WritableDisk {
	return haven.WritableDisk{Name: path, ID: diskid.Remote(path)}
}

// P1, P10: without an agent, no other VM writes to an image of a protected one.
func TestDisksAreGuardedWithoutAnAgent(t *testing.T) {
	dir := t.TempDir()
	image, link, other := filepath.Join(dir, "db.img"), filepath.Join(dir, "link.img"), filepath.Join(dir, "other.img")
	must.NoError(t, os.WriteFile(image, nil, 0o600))
	must.NoError(t, os.WriteFile(other, nil, 0o600))
	must.NoError(t, os.Symlink(image, link))
	local := haven.WritableDisk{Name: image, ID: must.Value(fileid.Of(image))(t)}
	onNFS := haven.WritableDisk{Name: "/srv/db.img", ID: "f1:nfs4:8::i:j"}
	shareable := haven.WritableDisk{Name: onNFS.Name, ID: onNFS.ID, Shareable: true}
	writes := func(host haven.HostID, disk haven.WritableDisk) haven.VMDisks {
		return haven.VMDisks{Name: "db", Host: host, Writes: []haven.WritableDisk{disk}}
	}
	clone := haven.VMDisks{Name: "db", Backing: []haven.WritableDisk{onNFS}}
	const rbd = "<disk type='network'><source protocol='rbd' name='vms/db'/></disk>"
	const refused, allowed = "belongs to the protected VM db", "<nil>"
	for name, tt := range map[string]struct {
		db         haven.VMDisks
		disk, want string
	}{
		"the same file":             {writes("h3", local), fileDisk(image), refused},
		"through a link":            {writes("h3", local), fileDisk(link), refused},
		"another file":              {writes("h3", local), fileDisk(other), allowed},
		"another host's local file": {writes("h2", local), fileDisk(image), allowed},
		"known only by its path":    {writes("", onNFS), fileDisk(onNFS.Name), refused},
		"declared shared":           {writes("", byPath(image)), fileDisk(image), refused},
		"a network disk":            {writes("", byPath("rbd:vms/db")), rbd, refused},
		"read-only":                 {writes("", onNFS), fileDisk(onNFS.Name, "<readonly/>"), allowed},
		"shareable in both":         {writes("", shareable), fileDisk(onNFS.Name, "<shareable/>"), allowed},
		"shareable in one":          {writes("", onNFS), fileDisk(onNFS.Name, "<shareable/>"), refused},
		"a template":                {clone, fileDisk(onNFS.Name), "is a backing file of the protected VM db"},
	} {
		h, files := withoutAgent(t, config.GuardEnforce)
		saved := must.Value(files.Load())(t)
		saved.Host, saved.Disks = "h3", map[haven.VMID]haven.VMDisks{db: tt.db}
		must.NoError(t, files.Save(saved))
		if err := h.Run(t.Context(), "prepare", []byte(rescueXML(tt.disk))); !strings.Contains(fmt.Sprint(err), tt.want) {
			t.Errorf("%s: got %v, want %s", name, err, tt.want)
		}
	}
}
