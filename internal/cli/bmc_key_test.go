package cli

import (
	"fmt"
	"strings"
	"testing"

	"github.com/haven-ha/haven/internal/client"
)

func TestBMCKeyNeedsAnExplicitAnswer(t *testing.T) {
	pin := strings.Repeat("ab", 32)
	for answers, want := range map[string]string{
		"y,yes":                          "<nil>",
		strings.Repeat("AB:", 31) + "AB": "<nil>",
		strings.Repeat("cd", 32):         "does not have that fingerprint",
		"no":                             "not accepted",
		",,":                             "not accepted",
		"no terminal":                    "run: haven init --store '/mnt/my nfs' --bmc-pin " + pin,
	} {
		var out strings.Builder
		a := &app{Env: Env{Args: []string{"init", "--store", "/mnt/my nfs"}, Terminal: &typist{answers: strings.Split(answers, ",")}, Stderr: &out}}
		err := (&questions{ctx: t.Context(), a: a, interactive: answers != "no terminal"}).acceptBMCKey(client.BMCKey{Pin: pin})
		if !strings.Contains(fmt.Sprint(err), want) || !strings.Contains(out.String(), pin) {
			t.Errorf("%q: %v after\n%s", answers, err, &out)
		}
	}
	wantUsageError(t, "64 hexadecimal digits", "host", "add", "kvm-02", "--bmc-pin", "abc")
}

func TestCommandWithAPinStaysOnOneLine(t *testing.T) {
	command := "haven config set fencing.devices.bmc.redfish.pin=" + strings.Repeat("ab", 32) + " --host kvm-02"
	if got := wrap("If you trust it, run: "+command, 67, true); got != "If you trust it, run:\n"+command {
		t.Error(got)
	}
}
