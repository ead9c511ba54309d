package enroll

import (
	"fmt"
	"net/netip"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"
)

func sampleToken() Token {
	return Token{
		Cluster: "prod", Host: "kvm-02.example.com", Pin: [32]byte{1, 2}, Secret: Secret{0xab, 0xcd},
		Addresses: []netip.AddrPort{netip.MustParseAddrPort("10.0.0.11:7947"), netip.MustParseAddrPort("[2001:db8::1]:7947")},
	}
}

func TestReadToken(t *testing.T) {
	want := sampleToken()
	text := want.Encode()
	file := filepath.Join(t.TempDir(), "token")
	if err := os.WriteFile(file, []byte("haven join "+text+"\r\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	for name, in := range map[string][3]string{
		"argument": {text}, "wrapped by a terminal": {text[:60] + "\n " + text[60:]}, "stdin": {"-", "", text + "\n"},
		"file with the command": {"", file}, "stdin as the file": {"", "-", text},
		"UTF-16, from PowerShell": {"-", "", "\xff\xfe" + strings.Join(strings.Split(text, ""), "\x00") + "\x00"},
	} {
		if got, err := ReadToken(in[0], in[1], strings.NewReader(in[2])); err != nil || !reflect.DeepEqual(got, want) {
			t.Errorf("%s: got %v, %v", name, got, err)
		}
	}
	for wantErr, in := range map[string][2]string{
		"give the join token once": {text, file}, "as the argument": {}, "not a join token": {"haven_abc"}, "no such file": {"", file + "x"},
	} {
		if _, err := ReadToken(in[0], in[1], nil); err == nil || !strings.Contains(err.Error(), wantErr) {
			t.Errorf("got %v, want %q", err, wantErr)
		}
	}
	if shown := fmt.Sprintf("%v %+v", want, &want); strings.Contains(shown, "171") || strings.Contains(shown, text) {
		t.Errorf("the secret is printed: %s", shown)
	}
}

func TestDamagedToken(t *testing.T) {
	text := sampleToken().Encode()
	for i := range len(text) - 1 {
		typo := "A"
		if text[i] == 'A' {
			typo = "B"
		}
		for _, damaged := range []string{text[:i], text[:i] + typo + text[i+1:]} {
			if _, err := ParseToken(damaged); err == nil {
				t.Fatalf("%s was accepted", damaged)
			}
		}
	}
}
