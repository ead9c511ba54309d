package firmware

import (
	"bytes"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/haven-ha/haven/cluster"
	"github.com/haven-ha/haven/internal/pki/seal"
	"github.com/haven-ha/haven/internal/testkit/must"
)

func testKeys(letters ...string) Keys {
	var keys Keys
	for _, l := range letters {
		keys = append(keys, bytes.Repeat([]byte(l), 32))
	}
	return keys
}

func stateOf(content []byte) State {
	return newState([]part{{Kind: kindNVRAM, Path: "/var/lib/vars.fd", Size: len(content), content: content}})
}

func TestSealedStateOpensOnlyIntactWithItsKeyAndVM(t *testing.T) {
	state := stateOf(volume(256, "secret"))
	sealed, err := testKeys("a", "b").Seal(vm, state)
	must.NoError(t, err)
	if want := cluster.Key(testKeys("a")[0]).ID(); sealed.KeyID != want {
		t.Errorf("key ID %s, but the cluster calls the key %s", sealed.KeyID, want)
	}
	opened, err := testKeys("b", "a").Open(vm, sealed.Data)
	if err != nil || testKeys("a").Digest(vm, opened) != sealed.Digest {
		t.Errorf("after a key rotation: %v, or other content", err)
	}
	if _, err := testKeys("b").Open(vm, sealed.Data); !errors.Is(err, seal.ErrUnknownKey) || !strings.Contains(err.Error(), sealed.KeyID) {
		t.Errorf("without the key: %v", err)
	}
	if _, err := testKeys("a").Open("other", sealed.Data); err == nil {
		t.Error("another VM's copy was opened")
	}
	for i := range sealed.Data {
		changed := bytes.Clone(sealed.Data)
		changed[i] ^= 1
		for _, data := range [][]byte{changed, sealed.Data[:i]} {
			if _, err := testKeys("a").Open(vm, data); err == nil {
				t.Fatalf("damage at byte %d was not noticed", i)
			}
		}
	}
	for _, other := range []string{
		testKeys("b").Digest(vm, state), testKeys("a").Digest("other", state), testKeys("a").Digest(vm, stateOf(volume(256, "Secret"))),
	} {
		if other == sealed.Digest {
			t.Error("the digest does not depend on key, VM and content")
		}
	}
	if _, err := (Keys{}).Seal(vm, state); err == nil {
		t.Error("sealed without a key")
	}
}

// TestFormatIsStable opens a copy of format 1. Ledgers and backups hold such copies.
func TestFormatIsStable(t *testing.T) {
	var data []byte
	_, err := fmt.Sscanf(formatOne, "%x", &data)
	must.NoError(t, err)
	state, err := testKeys("a").Open(vm, data)
	must.NoError(t, err)
	if p := state.parts()[0]; p.Path != "/var/lib/vars.fd" || !bytes.Equal(p.content, volume(256, "secret")) {
		t.Errorf("other content, at %s", p.Path)
	}
}

func TestOversizedOrMalformedStateIsRefused(t *testing.T) {
	content := volume(400<<10, "x")
	_, _ = rand.NewChaCha8([32]byte{}).Read(content[100:])
	if _, err := testKeys("a").Seal(vm, stateOf(content)); err == nil || !strings.Contains(err.Error(), "300 KiB") {
		t.Errorf("incompressible state: %v", err)
	}
	small := volume(256, "x")
	for name, p := range map[string]part{
		"too large":     {Kind: kindNVRAM, Size: maxContent + 1},
		"trailing data": {Kind: kindNVRAM, Size: 256, content: slices.Concat(small, small)},
		"foreign name":  {Kind: kindTPM, Dir: &owner{}, Name: "../x", Size: 11, content: blob("x")},
	} {
		plain, err := pack([]part{p})
		must.NoError(t, err)
		if _, err := unpack(plain); err == nil {
			t.Errorf("%s: accepted", name)
		}
	}
}

func TestNothingPrintsSecrets(t *testing.T) {
	state, keys := stateOf([]byte("aaaa")), testKeys("a")
	var out bytes.Buffer
	for _, v := range []any{state, &state, []State{state}, struct{ S State }{state}, struct{ s State }{state}, keys} {
		for _, verb := range []string{"%v", "%+v", "%#v", "%s", "%q", "%x", "%d"} {
			fmt.Fprintf(&out, verb+"\n", v)
		}
		must.NoError(t, json.NewEncoder(&out).Encode(v))
		slog.New(slog.NewTextHandler(&out, nil)).Info("test", "value", v)
		slog.New(slog.NewJSONHandler(&out, nil)).Info("test", "value", v)
	}
	for _, form := range []string{"aaaa", "97 97", "0x61, 0x61", "61616161", "YWFh"} {
		if strings.Contains(out.String(), form) {
			t.Errorf("%q is in\n%s", form, &out)
		}
	}
}

// FuzzOpen also feeds the stages behind the authentication, which random data never passes.
func FuzzOpen(f *testing.F) {
	state := stateOf(volume(256, "x"))
	sealed, err := testKeys("a").Seal(vm, state)
	must.NoError(f, err)
	plain, err := pack(state.parts())
	must.NoError(f, err)
	qcow2 := make([]byte, 1024)
	copy(qcow2, "QFI\xfb")
	qcow2[23], qcow2[30], qcow2[39], qcow2[46], qcow2[518] = 9, 2, 1, 2, 2
	for _, seed := range [][]byte{sealed.Data, plain, volume(256, "x"), blob("x"), qcow2, []byte("nilmptws\x01\x00\xc0\x00\x14\x00\x00\x00\x00\x00\x00\x00")} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, data []byte) {
		if got, err := testKeys("a").Open(vm, data); err == nil && testKeys("a").Digest(vm, got) != sealed.Digest {
			t.Error("a forged copy was opened")
		}
		_, _ = unpack(data)
		for _, p := range []part{{Kind: kindNVRAM}, {Kind: kindTPM}, {Kind: kindTPM, Dir: &owner{}}} {
			p.content = data
			_ = p.validate()
		}
	})
}

const formatOne = "0138f3254846c00de49a45b5d23932d8a56e18c6b5e36ca7475db0791655a9c7e4579fcbed03fcdb56c00bc3f6ff282bb5814dcaf57331" +
	"9fc166d8d33a6b8d911d70afd3596a218d3a31908471701da06b22ab7f71874405d2df24dcb040882fe34bffbc3852b2f5d4c50c67e7a2" +
	"6b5939039e3bd5dfeb3b349e0c9211d08fb10d17f9aac72927317c561a9c4de96b71ecc3f6c8761b7299392d525e952ae7b9f194f758ac" +
	"08"

func TestBlobAndDigestMatchEarlierVersion(t *testing.T) {
	keys := Keys{[]byte("0123456789abcdef")}
	data, err := hex.DecodeString("01c062cbf6439a263362ab6e3e942509b842267cd339bb2212f926101736542a91b02ecbf852d89bfc0b0acde0f0")
	must.NoError(t, err)
	if got, err := keys.OpenBlob("history", "vm1", data); err != nil || string(got) != "snapshots" {
		t.Errorf("got %q, %v", got, err)
	}
	if got := keys.Digest("vm1", State{}); got != "cc097718880490dad7b35521119ad534" {
		t.Errorf("the digest changed to %s", got)
	}
}
