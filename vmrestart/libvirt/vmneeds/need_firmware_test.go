package vmneeds

import (
	"io/fs"
	"testing"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/sys/fileid"
)

func TestLocalFirmwareStateNeedsALocalPath(t *testing.T) {
	mounts := func() (fileid.Mounts, error) {
		return fileid.ParseMounts("1 0 8:1 / / rw - ext4 /dev/sda1 rw\n2 1 0:50 / /swtpm rw - nfs4 nas:/ rw\n"), nil
	}
	for _, tt := range []struct {
		path, place string
		mounts      func() (fileid.Mounts, error)
		want        haven.Tri
	}{
		{"/nvram/db_VARS.fd", haven.FirmwareLocal, mounts, haven.Yes},
		{"/swtpm/db/tpm2", haven.FirmwareLocal, mounts, haven.No},
		{"/swtpm/db/tpm2", haven.FirmwareShared, mounts, haven.Yes},
		{"/nvram/db_VARS.fd", haven.FirmwareLocal, func() (fileid.Mounts, error) { return nil, fs.ErrNotExist }, haven.Unknown},
	} {
		need := haven.Need{Kind: haven.NeedFirmwarePlace, Name: tt.path, Value: tt.place}
		if got := checkFirmwarePlace(need, tt.mounts); got.Met != tt.want {
			t.Errorf("%v: got %+v, want %v", need, got, tt.want)
		}
	}
	need := haven.Need{Kind: haven.NeedFirmwarePlace, Name: "/db_VARS.fd", Value: haven.FirmwareLocal}
	if got := (Needs{}).Check(t.Context(), []haven.Need{need}, false); got[0].Met != haven.Yes {
		t.Errorf("on this machine: %+v", got)
	}
}
