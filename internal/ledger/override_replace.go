package ledger

import (
	"bytes"
	"cmp"
	"compress/gzip"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"reflect"
	"slices"
	"time"

	"github.com/haven-ha/haven"
)

// maxReplacementBytes bounds the JSON of the overrides in one ReplaceOverrides.
const maxReplacementBytes = 64 << 20

// ReplaceOverrides replaces the overrides of several VMs, either all of them or none.
type ReplaceOverrides struct {
	// Base is the State.OverridesDigest for which the change was computed.
	Base string `json:"base"`
	// GZ is the result of PackOverrides. Uncompressed, the overrides of a large site would not fit into a log entry.
	GZ []byte    `json:"gz"`
	By string    `json:"by"`
	At time.Time `json:"at"`
}

// NewOverride is all that is overridden of one VM. If that is nothing, its override is removed.
type NewOverride struct {
	VM      haven.VMID   `json:"vm"`
	Name    string       `json:"name,omitempty"`
	Protect *bool        `json:"protect,omitempty"`
	Policy  haven.Policy `json:"policy,omitzero"`
}

func (n NewOverride) isEmpty() bool { return n.Protect == nil && reflect.ValueOf(n.Policy).IsZero() }

// PackOverrides compresses overrides. The result fits into one log entry, together with an audit entry.
func PackOverrides(all []NewOverride) ([]byte, error) {
	data, err := json.Marshal(all)
	if err != nil {
		return nil, fmt.Errorf("pack overrides: %w", err)
	}
	var packed bytes.Buffer
	w := gzip.NewWriter(&packed)
	if _, err := w.Write(data); err != nil {
		return nil, fmt.Errorf("pack overrides: %w", err)
	}
	if err := w.Close(); err != nil {
		return nil, fmt.Errorf("pack overrides: %w", err)
	}
	if packed.Len() > MaxPackedBytes || len(data) > maxReplacementBytes {
		return nil, fmt.Errorf("the changes of %d VMs are too large for one commit", len(all))
	}
	return packed.Bytes(), nil
}

func (c ReplaceOverrides) unpack() (all []NewOverride, err error) {
	r, err := gzip.NewReader(bytes.NewReader(c.GZ))
	if err == nil {
		err = decodeStrict(io.LimitReader(r, maxReplacementBytes), &all)
	}
	return all, err
}

// OverridesDigest identifies what the overrides say, regardless of who set them and when.
func (s *State) OverridesDigest() string {
	sum := sha256.New()
	encoder := json.NewEncoder(sum)
	for _, id := range slices.Sorted(maps.Keys(s.Overrides)) {
		w := s.Overrides[id]
		_ = encoder.Encode(NewOverride{VM: id, Protect: w.Protect, Policy: w.Policy}) // Neither the type nor a hash can fail.
	}
	return hex.EncodeToString(sum.Sum(nil))
}

func (ReplaceOverrides) kind() string { return "replace-overrides" }
func (ReplaceOverrides) since() int   { return RulesLevel }

func (c ReplaceOverrides) apply(s *State, _ Position) error {
	all, err := c.unpack()
	switch {
	case c.By == "":
		return reject("no operator is named")
	case err != nil:
		return reject("the overrides cannot be read")
	case !slices.ContainsFunc(all, s.differsFrom):
		return nil
	case c.Base != s.OverridesDigest():
		return reject("a rule has changed meanwhile, so nothing was applied; apply the file again")
	}
	next := map[haven.VMID]*Override{}
	maps.Copy(next, s.Overrides)
	for _, n := range all {
		if err := s.checkNewOverride(n); err != nil {
			return err
		}
		if n.isEmpty() {
			delete(next, n.VM)
			continue
		}
		next[n.VM] = &Override{Name: cmp.Or(s.VMName(n.VM), n.Name), Protect: n.Protect, Policy: n.Policy, By: c.By, At: c.At}
	}
	if len(next) > MaxOverrides {
		return reject("the limit of %d VM overrides is reached", MaxOverrides)
	}
	s.Overrides = next
	return nil
}

func (s *State) checkNewOverride(n NewOverride) error {
	if id, err := haven.ParseVMID(string(n.VM)); err != nil || id != n.VM {
		return reject("%q is not a UUID in lower case", n.VM)
	}
	tooNew := false // EncodeAt cannot leave such a field out of the compressed list.
	eachNewerField(s.Level, reflect.ValueOf(n), func(reflect.Value) { tooNew = true })
	if tooNew || n.Policy.Validate() != nil {
		return reject("the policy of VM %s is not valid at ledger level %d", n.VM, s.Level)
	}
	return nil
}

// differsFrom reports whether an override would change the state.
func (s *State) differsFrom(n NewOverride) bool {
	w := s.Overrides[n.VM]
	if w == nil {
		return !n.isEmpty()
	}
	return !reflect.DeepEqual(w.Protect, n.Protect) || !reflect.DeepEqual(w.Policy, n.Policy)
}

func (c ReplaceOverrides) events(s *State) []Event {
	all, err := c.unpack()
	if err != nil || !slices.ContainsFunc(all, s.differsFrom) {
		return nil
	}
	return operatorEvent(c.At, "", "", "", "%s applied a file of rules", c.By)
}

// PlaceholderID returns the UUID under which the override of a VM is stored that is not defined yet. Such an override
// does not expire.
func PlaceholderID(name string) haven.VMID {
	sum := sha256.Sum256([]byte("placeholder for " + name))
	return haven.VMID(fmt.Sprintf("%x-%x-%x-%x-%x", sum[:4], sum[4:6], sum[6:8], sum[8:10], sum[10:16]))
}
