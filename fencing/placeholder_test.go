package fencing_test

import (
	"encoding/hex"
	"testing"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/fencing"
)

const openBMCPlaceholder fencing.GUID = "0102030405060708090a0b0c0d0e0f10"

func TestPlaceholdersAreNoGUIDs(t *testing.T) {
	for text, placeholder := range map[string]bool{
		string(openBMCPlaceholder):         true,
		"100f0e0d0c0b0a090807060504030201": true, // reversed, as in a UUID
		"0403020106050807090a0b0c0d0e0f10": true, // SMBIOS order
		"03000200040005000006000700080009": true,
		"00020003000400050006000700080009": true,
		"ffffffffffffffffffffffffffffffff": true,
		"0102030405060708090a0b0c0d0e0f11": false,
	} {
		b, _ := hex.DecodeString(text)
		if got := fencing.NewGUID([16]byte(b)); (got == "") != placeholder {
			t.Errorf("NewGUID(%s) = %q", text, got)
		}
		if got := fencing.CleanUUID(text); (got == "") != placeholder {
			t.Errorf("CleanUUID(%s) = %q", text, got)
		}
	}
}

// A placeholder is no changed GUID, whether it is recorded or reported. It identifies no BMC either.
func TestPlaceholderNeitherDistrustsNorIdentifies(t *testing.T) {
	const own fencing.GUID = "a123456789abcdefa123456789abcd01"
	for _, tt := range []struct{ recorded, reported, learned fencing.GUID }{
		{openBMCPlaceholder, own, own},
		{own, openBMCPlaceholder, ""},
		{openBMCPlaceholder, openBMCPlaceholder, ""},
	} {
		now := time.Now()
		var trust fencing.Trust
		trust.Record(tt.recorded)
		trust.Alive("boot", now)
		trust.Read(fencing.Reading{State: haven.PowerOn, GUID: tt.reported, Start: now, Finish: now})
		if ok, why := trust.Judge(now.Add(time.Minute), tt.reported); !ok {
			t.Errorf("%+v: not trusted after a recent on: %s", tt, why)
		}
		if ok, why := trust.Judge(now.Add(time.Hour), tt.reported); ok {
			t.Errorf("%+v: trusted without a recent on: %s", tt, why)
		}
		if got, _ := trust.Learned(); got != tt.learned {
			t.Errorf("%+v: learned %q", tt, got)
		}
	}
}
