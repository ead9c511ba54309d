package config

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

func TestErrorsForABrokenFileShowNoSecret(t *testing.T) {
	const secret = "zq7hunter2hunter2"
	const url = "https://hooks.example.com/services/T0/B0/" + secret
	for _, tt := range []struct {
		text     string
		salvaged bool // it is also known to the scrubber of reports
	}{
		{"helper: {password: *" + secret + "}", true},
		{"helper:\n  password: *" + secret, true},
		{"helper:\n  password: *" + secret + "!x", false},
		{"helper:\n  password: &" + secret + " [", true},
		{"helper:\n  password: !" + secret + " [", true},
		{"helper:\n  password: [" + secret, true},
		{"helper:\n  password: {" + secret + "}", true},
		{"helper:\n  password: /" + secret, false},
		{"helper:\n  password: '#" + secret + "'", false},
		{"helper:\n  password:\n    *" + secret, false},
		{"helper:\n  password: |\n\t" + secret, false},
		{"helper:\n  password=" + secret, true},
		{"helper: {password:" + secret + "}", true},
		{"helper: {password: a," + secret + "}", false},
		{"helper: {password_file: *" + secret + "}", false},
		{"notify:\n  webhook: " + url, true},
		{"notify:\n  webhook: [" + url + "]", true},
		{"notify:\n  webhook:\n    - " + url, true},
		{"notify:\n  webhook: {" + url + "}", true},
		{"notify:\n  webhook:\n    chat: " + url, true},
		{"notify:\n  webhook:\n    chat: {" + url + "}", true},
		{"notify:\n  webhook:\n    chat: {uri: " + url + "}", true},
		{"notify:\n  webhook:\n    chat: {format: " + url + "}", true},
		{"notify:\n  webhook:\n    chat: {url_file: " + url + "}", true},
		{"notify:\n  webhook:\n    chat: {url: '" + url, true},
		{"notify:\n  webhook:\n    chat:\n      url " + url + "\n      format: slack", true},
		{"notify:\n  webhook:\n    chat:\n      url:\n\t" + url, true},
		{"notify:\n  webhook: https://chat.example.com?auth=" + secret, true},
	} {
		file := filepath.Join(t.TempDir(), "haven.yaml")
		if err := os.WriteFile(file, []byte("cluster: prod\n"+tt.text+"\n"), 0o600); err != nil {
			t.Fatal(err)
		}
		_, err := Load(file)
		if err == nil || strings.Contains(err.Error(), secret) {
			t.Errorf("%q gives\n%v", tt.text, err)
		}
		if got := SalvageSecrets(file, t.TempDir()); tt.salvaged && !slices.Contains(got, secret) {
			t.Errorf("%q: the scrubber gets %q", tt.text, got)
		}
	}
}
