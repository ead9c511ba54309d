package libvirt

import (
	"testing"

	lv "github.com/digitalocean/go-libvirt"
)

func TestOnlyKnownRefusalsRepeat(t *testing.T) {
	for _, tt := range []struct {
		code               lv.ErrorNumber
		message            string
		repeats, anyTarget bool
	}{
		{lv.ErrMigrateUnsafe, "Migration without shared storage is unsafe", true, true},
		{lv.ErrOperationInvalid, "cannot migrate domain: the vmdk format does not support live migration", true, true},
		{lv.ErrOperationFailed, "guest CPU doesn't match specification: missing features: aes", true, false},
		{lv.ErrInternalError, "Could not open '/a': Permission denied", true, false},
		{lv.ErrInternalError, "Could not open '/a': Input/output error", false, false},
		{lv.ErrOperationInvalid, "domain has active block job", false, false},
		{lv.ErrOperationFailed, "Lost connection to destination host", false, false},
	} {
		repeats, anyTarget := WillRepeat(WrapCallError("migrate VM", lv.Error{Code: uint32(tt.code), Message: tt.message}))
		if repeats != tt.repeats || anyTarget != tt.anyTarget {
			t.Errorf("%s: %t, %t", tt.message, repeats, anyTarget)
		}
	}
}
