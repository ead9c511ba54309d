package recovery

import (
	"fmt"
	"strings"
	"testing"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/sys/diskid"
)

func TestTemplateOfAnActiveCloneIsRefused(t *testing.T) {
	base := haven.WritableDisk{Name: "/srv/base.img", ID: "f1:nfs4:8::i:j"}
	const refused = "is a backing file of web on a"
	for name, tt := range map[string]struct {
		reported, silent, stopped, lags bool
		want                            string
	}{
		"in a report":          {reported: true, want: refused},
		"only in the ledger":   {silent: true, want: refused},
		"the report lags":      {lags: true, want: refused},
		"a read-only disk":     {want: "<nil>"},
		"the clone is stopped": {silent: true, stopped: true, want: "<nil>"},
	} {
		w := newWriterWorld(t, diskOnNFS)
		if tt.stopped {
			w.stopWeb()
		}
		w.web.Facts.Needs.Host = []haven.Need{{Kind: haven.NeedDisk, Name: base.Name, Value: base.ID + "?pool=p"}}
		in := w.input()
		view := in.Hosts["a"]
		view.Connected, view.Inventory.Writers = !tt.silent, nil
		if !tt.lags {
			view.Inventory.Writers = []haven.DiskWriter{{VM: w.web.ID, Disk: w.web.Facts.Needs.Writes[0]}}
		}
		if tt.reported {
			view.Inventory.BackingFiles = []haven.DiskWriter{{VM: w.web.ID, Disk: base}}
		}
		in.Hosts["a"] = view
		byPath := haven.WritableDisk{Name: base.Name, ID: diskid.Remote(base.Name)} // as on slow storage
		for _, disk := range []haven.WritableDisk{base, byPath} {
			if err := CheckClaim(w.state, in, w.cfg, w.claimOf("template", "c", disk), false); !strings.Contains(fmt.Sprint(err), tt.want) {
				t.Errorf("%s, %s: %v, want %s", name, disk.ID, err, tt.want)
			}
		}
	}
}
