package cli

import (
	"context"
	"encoding/json"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"time"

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
		a := &app{Args: []string{"init", "--store", "/mnt/my nfs"}, Terminal: &typist{answers: strings.Split(answers, ",")}, Stderr: &out}
		err := (&questions{ctx: t.Context(), a: a, interactive: answers != "no terminal"}).acceptBMCKey(client.BMCKey{Pin: pin})
		if !strings.Contains(fmt.Sprint(err), want) || !strings.Contains(out.String(), pin) {
			t.Errorf("%q: %v after\n%s", answers, err, &out)
		}
	}
	wantUsageError(t, "64 hexadecimal digits", "host", "add", "kvm-02", "--bmc-pin", "abc")
}

func TestHostAddSendsThePinOnlyOnceItIsAccepted(t *testing.T) {
	pin := strings.Repeat("ab", 32)
	for answer, want := range map[string]struct {
		code int
		pins []string
	}{
		"yes": {ExitOK, []string{"", pin}},
		"no":  {ExitRefused, []string{""}},
	} {
		var pins []string
		agent := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			var request client.InviteAct
			if err := json.NewDecoder(r.Body).Decode(&request); err != nil {
				t.Error(err)
			}
			pins = append(pins, request.BMCPin)
			var response any = client.NewInvitation{Token: "TOKEN", Signer: true}
			w.Header().Set("Content-Type", "application/json")
			if request.BMCPin == "" {
				response = client.Problem{Title: "refused", Status: http.StatusConflict, BMCKey: &client.BMCKey{Pin: pin}}
				w.WriteHeader(http.StatusConflict)
			}
			if err := json.NewEncoder(w).Encode(response); err != nil {
				t.Error(err)
			}
		}))
		var out strings.Builder
		code := Run(t.Context(), Env{
			Args:     []string{"host", "add", "kvm-02", "--bmc", "192.0.2.12", "--socket", "unused"},
			Terminal: &typist{answers: []string{answer}},
			Stdout:   &out, Stderr: &out, Now: time.Now, Getenv: func(string) string { return "" },
			Dial: func(context.Context, string, string) (net.Conn, error) {
				return net.Dial("tcp", agent.Listener.Addr().String())
			},
		})
		agent.Close()
		if code != want.code || !slices.Equal(pins, want.pins) || !strings.Contains(out.String(), pin) {
			t.Errorf("answer %q: exit code %d, pins %q:\n%s", answer, code, pins, &out)
		}
	}
}

func TestCommandWithAPinStaysOnOneLine(t *testing.T) {
	command := "haven config set fencing.devices.bmc.redfish.pin=" + strings.Repeat("ab", 32) + " --host kvm-02"
	if got := wrap("If you trust it, run: "+command, 67, true); got != "If you trust it, run:\n"+command {
		t.Error(got)
	}
}
