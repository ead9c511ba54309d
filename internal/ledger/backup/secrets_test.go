package backup

import (
	"bytes"
	"compress/gzip"
	"crypto/rand"
	"encoding/json"
	"io"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/testkit/must"
)

func stripPassword(xml []byte) []byte { return bytes.ReplaceAll(xml, []byte(" s3cret"), nil) }

// ledgerWithPasswords has the protected VMs db and plain, and the recorded VM template. Only plain has no password.
func ledgerWithPasswords(t *testing.T) (snapshot []byte) {
	t.Helper()
	vm := func(id haven.VMID, xml string) *ledger.VM {
		definition := must.Value(new(ledger.Packer).Pack([]byte(xml)))(t)
		return &ledger.VM{ID: id, Name: string(id), Definition: definition, Owner: "a", Epoch: 1, Phase: ledger.PhaseOwned, Desired: ledger.DesiredRunning}
	}
	db := vm("db", "db s3cret")
	db.Facts.Source = haven.DefinitionSource{SHA: "1234abcd1234abcd", StoredSHA: db.Definition.SHA}
	db.Order = &ledger.OrderRecord{DefinitionSHA: strings.Repeat("e", 64)}
	s := ledger.New("c")
	s.Level = ledger.Newest
	s.Hosts["a"] = &ledger.Host{ID: "a"}
	s.VMs = map[haven.VMID]*ledger.VM{"db": db, "plain": vm("plain", "plain")}
	s.Recorded = map[haven.VMID]*ledger.VM{"template": vm("template", "template s3cret")}

	var empty map[string]any
	must.NoError(t, json.Unmarshal(gunzip(t, must.Value(ledger.NewStore().Snapshot())(t)), &empty))
	empty["state"] = s
	var b bytes.Buffer
	w := gzip.NewWriter(&b)
	must.NoError(t, json.NewEncoder(w).Encode(empty))
	must.NoError(t, w.Close())
	return b.Bytes()
}

func gunzip(t *testing.T, data []byte) []byte {
	t.Helper()
	return must.Value(io.ReadAll(must.Value(gzip.NewReader(bytes.NewReader(data)))(t)))(t)
}

func stateOf(t *testing.T, snapshot []byte) *ledger.State {
	t.Helper()
	s, _, err := ledger.ReadSnapshot(snapshot)
	must.NoError(t, err)
	return s
}

func TestSecretsOfDefinitionsNeedTheGossipKey(t *testing.T) {
	key, otherKey := bytes.Repeat([]byte{1}, 32), bytes.Repeat([]byte{2}, 32)
	snapshot := ledgerWithPasswords(t)
	before := stateOf(t, snapshot)
	sealed := must.Value(SealSecrets(snapshot, [][]byte{key}, stripPassword))(t)

	public := stateOf(t, sealed) // as an older version reads it
	for _, id := range []haven.VMID{"db", "plain", "template"} {
		if xml := must.Value(public.RecordOf(id).Definition.Unpack())(t); string(xml) != string(id) {
			t.Errorf("the definition of %s in the backup is %q", id, xml)
		}
	}
	db := originalOf(before.VMs["db"])
	for _, digest := range []string{db.Definition.SHA, db.SourceSHA, db.OrderSHA, before.Recorded["template"].Definition.SHA} {
		if bytes.Contains(slices.Concat(sealed, gunzip(t, sealed)), []byte(digest)) {
			t.Errorf("the backup has the digest %s of a definition with a password", digest)
		}
	}

	for name, tt := range map[string]struct {
		snapshot []byte
		keys     [][]byte
		want     *ledger.State
		lost     []haven.VMID
	}{
		"with the key":          {sealed, [][]byte{otherKey, key}, before, nil},
		"without the key":       {sealed, [][]byte{otherKey}, public, []haven.VMID{"db", "template"}},
		"from an older version": {snapshot, [][]byte{otherKey}, before, nil},
	} {
		opened, lost, err := OpenSecrets(tt.snapshot, tt.keys)
		must.NoError(t, err)
		if got := stateOf(t, opened); !reflect.DeepEqual(got, tt.want) || !slices.Equal(lost, tt.lost) {
			t.Errorf("%s: got %+v, without the secrets of %v", name, got.VMs["db"], lost)
		}
	}
}

func TestLargeAttachmentLeavesTheSnapshotReadable(t *testing.T) {
	snapshot, data := ledgerWithPasswords(t), make([]byte, 200_000)
	must.Value(rand.Read(data))(t)
	attached := must.Value(attach(data, snapshot))(t)
	if !bytes.Equal(attachmentOf(attached), data) || !bytes.Equal(gunzip(t, attached), gunzip(t, snapshot)) {
		t.Error("the attachment or the snapshot has changed")
	}
}
