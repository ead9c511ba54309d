package vmneeds

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"uuid"

	lv "github.com/digitalocean/go-libvirt"
	"libvirt.org/go/libvirtxml"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/vmrestart/libvirt"
)

// secretNeed describes a secret of a usage type that a definition names by UUID or by usage.
func secretNeed(usageType, id, usage string) haven.Need {
	if id != "" {
		return haven.Need{Kind: NeedSecret, Name: strings.ToLower(id), Value: usageType}
	}
	return haven.Need{Kind: NeedSecret, Name: usageType + ":" + usage}
}

func (l *needList) authSecret(a *libvirtxml.DomainDiskAuth) {
	if a != nil && a.Secret != nil {
		l.all = append(l.all, secretNeed(a.Secret.Type, a.Secret.UUID, a.Secret.Usage))
	}
}

func (l *needList) encryptionSecrets(e *libvirtxml.DomainDiskEncryption) {
	if e != nil {
		for _, s := range e.Secrets {
			l.all = append(l.all, secretNeed("volume", s.UUID, s.Usage))
		}
	}
}

// otherSecrets lists the secrets of devices other than disks.
func (l *needList) otherSecrets() {
	for _, t := range l.def.Devices.TPMs {
		if b := t.Backend; b != nil && b.Emulator != nil && b.Emulator.Encryption != nil {
			l.all = append(l.all, secretNeed("vtpm", b.Emulator.Encryption.Secret, ""))
		}
	}
	for _, h := range l.def.Devices.Hostdevs {
		if s := h.SubsysSCSI; s != nil && s.Source != nil && s.Source.ISCSI != nil {
			l.authSecret(s.Source.ISCSI.Auth)
		}
	}
	if v := l.def.OS.NVRam; v != nil && v.Source != nil && v.Source.Network != nil {
		l.authSecret(v.Source.Network.Auth)
	}
}

func secretUsageType(name string) lv.SecretUsageType {
	return map[string]lv.SecretUsageType{
		"volume": lv.SecretUsageTypeVolume, "ceph": lv.SecretUsageTypeCeph, "iscsi": lv.SecretUsageTypeIscsi,
		"tls": lv.SecretUsageTypeTLS, "vtpm": lv.SecretUsageTypeVtpm,
	}[name]
}

// checkSecret checks that this host's libvirt has a secret, with the right usage type and
// a value. It never reads the value.
func (n Needs) checkSecret(ctx context.Context, need haven.Need) haven.NeedCheck {
	what := "libvirt secret " + need.Name
	usageType, usage, byUsage := strings.Cut(need.Name, ":")
	var id uuid.UUID
	if byUsage {
		what = fmt.Sprintf("the libvirt secret for %s %s", usageType, usage)
	} else if parsed, err := uuid.Parse(strings.ReplaceAll(need.Name, "-", "")); err == nil { // libvirt allows hyphens anywhere.
		usageType, id = need.Value, parsed
	} else {
		return needUnmet(what+" does not have a valid UUID", "correct the definition: virsh edit VM")
	}
	const define = "copy it from the VM's host: virsh secret-dumpxml there; virsh secret-define and virsh secret-set-value here"
	s, err := libvirt.Query(ctx, n.Client, "look up secret", func(_ context.Context, l *lv.Libvirt) (lv.Secret, error) {
		if byUsage {
			return l.SecretLookupByUsage(int32(secretUsageType(usageType)), usage)
		}
		return l.SecretLookupByUUID(lv.UUID(id))
	})
	switch got := lv.SecretUsageType(s.UsageType); {
	case libvirt.HasErrorCode(err, lv.ErrNoSecret):
		return needUnmet(what+" is not defined", define)
	case err != nil:
		return needLookupFailed(what, "secret", err)
	case got != lv.SecretUsageTypeNone && got != secretUsageType(usageType):
		return needUnmet(fmt.Sprintf("%s does not have the usage type %s", what, usageType), define)
	case secretEmpty(filepath.Join(filepath.Dir(filepath.Clean(n.Client.Options().ConfigDir)), "secrets"), string(libvirt.VMIDOf(s.UUID))):
		return needUnmet(what+" has no value", fmt.Sprintf("set it: virsh secret-set-value %s --interactive", libvirt.VMIDOf(s.UUID)))
	}
	return needMet()
}

// secretEmpty reports whether libvirt has stored a secret's definition in dir, but no value
// beside it. The API cannot tell without returning the value. An ephemeral secret has no files.
func secretEmpty(dir, id string) bool {
	entries, _ := os.ReadDir(dir) // Without the directory nothing is known.
	defined := false
	for _, e := range entries {
		if ext, ok := strings.CutPrefix(e.Name(), id+"."); ok {
			if ext != "xml" {
				return false
			}
			defined = true
		}
	}
	return defined
}
