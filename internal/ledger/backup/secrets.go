package backup

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"strings"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/pki/seal"
)

// original is what a backup has only in encrypted form of a VM whose definition holds secrets. It includes the
// digests of definitions, against which a password could be guessed.
type original struct {
	Definition ledger.Definition `json:"definition"`
	SourceSHA  string            `json:"source_sha,omitempty"`
	StoredSHA  string            `json:"stored_sha,omitempty"`
	OrderSHA   string            `json:"order_sha,omitempty"`
}

func originalOf(vm *ledger.VM) original {
	o := original{Definition: vm.Definition, SourceSHA: vm.Facts.Source.SHA, StoredSHA: vm.Facts.Source.StoredSHA}
	if vm.Order != nil {
		o.OrderSHA = vm.Order.DefinitionSHA
	}
	return o
}

func (o original) putInto(vm *ledger.VM) {
	vm.Definition = o.Definition
	vm.Facts.Source.SHA = o.SourceSHA
	vm.Facts.Source.StoredSHA = o.StoredSHA
	if vm.Order != nil {
		vm.Order.DefinitionSHA = o.OrderSHA
	}
}

// replacedBy returns what takes the original's place. Digests of the original definition become those of the public
// one, and other digests match nothing. A host's own definition, which still has the secrets, then counts as newer.
func (o original) replacedBy(public ledger.Definition) original {
	replace := func(digest string) string {
		if digest == o.Definition.SHA {
			return public.SHA
		}
		return strings.Repeat("0", len(digest))
	}
	return original{Definition: public, SourceSHA: replace(o.SourceSHA), StoredSHA: replace(o.StoredSHA), OrderSHA: replace(o.OrderSHA)}
}

func envelope(id haven.VMID) seal.Envelope {
	return seal.Envelope{Label: "haven backup definition", Associated: string(id)}
}

// SealSecrets returns a snapshot in which each definition is replaced by its result of withoutSecrets. The originals of
// those that differ are attached, encrypted with the first gossip key. [ledger.ReadSnapshot] ignores them.
func SealSecrets(snapshot []byte, keys [][]byte, withoutSecrets func(xml []byte) []byte) ([]byte, error) {
	var packer ledger.Packer
	sealed := map[haven.VMID][]byte{}
	public, err := ledger.EditSnapshot(snapshot, func(vm *ledger.VM) error {
		xml, err := vm.Definition.Unpack()
		if err != nil {
			return err
		}
		stripped := withoutSecrets(xml)
		if bytes.Equal(stripped, xml) {
			return nil
		}
		definition, err := packer.Pack(stripped)
		if err != nil {
			return err
		}
		o := originalOf(vm)
		plaintext, err := json.Marshal(o)
		if err != nil {
			return err
		}
		o.replacedBy(definition).putInto(vm)
		sealed[vm.ID], err = envelope(vm.ID).Seal(keys, plaintext)
		return err
	})
	if err != nil {
		return nil, fmt.Errorf("encrypt the secrets of definitions: %w", err)
	}
	if len(sealed) == 0 {
		return snapshot, nil
	}
	attachment, err := json.Marshal(sealed)
	if err != nil {
		return nil, err
	}
	return attach(attachment, public)
}

// OpenSecrets undoes SealSecrets. It also returns the VMs whose definitions stay without secrets, because keys lacks
// the gossip key of the backup.
func OpenSecrets(snapshot []byte, keys [][]byte) (opened []byte, lost []haven.VMID, err error) {
	attachment := attachmentOf(snapshot)
	if len(attachment) == 0 {
		return snapshot, nil, nil
	}
	var sealed map[haven.VMID][]byte
	if err := json.Unmarshal(attachment, &sealed); err != nil {
		return nil, nil, fmt.Errorf("read the encrypted definitions: %w", err)
	}
	opened, err = ledger.EditSnapshot(snapshot, func(vm *ledger.VM) error {
		if sealed[vm.ID] == nil {
			return nil
		}
		plaintext, err := envelope(vm.ID).Open(keys, sealed[vm.ID])
		if errors.Is(err, seal.ErrUnknownKey) {
			lost = append(lost, vm.ID)
			return nil
		}
		if err != nil {
			return fmt.Errorf("its encrypted definition is %w", err)
		}
		var o original
		if err := json.Unmarshal(plaintext, &o); err != nil {
			return err
		}
		o.putInto(vm)
		return nil
	})
	return opened, lost, err
}
