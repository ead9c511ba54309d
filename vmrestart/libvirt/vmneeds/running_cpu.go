package vmneeds

import (
	"context"
	"encoding/xml"
	"net/url"
	"slices"
	"strings"

	lv "github.com/digitalocean/go-libvirt"
	"libvirt.org/go/libvirtxml"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/plain"
	"github.com/haven-ha/haven/vmrestart/libvirt"
	"github.com/haven-ha/haven/vmrestart/libvirt/internal/domxml"
)

// hostCPU is what an emulator can give to its guests on one host.
type hostCPU struct {
	features []string
	models   []string // all that it knows, usable or not
}

// guestCPU lists the needs of a running x86 guest's CPU. If libvirt cannot describe a named model,
// there are none, because it compares such a CPU itself during the migration.
func (n Needs) guestCPU(ctx context.Context, id haven.VMID) ([]haven.Need, error) {
	live, err := n.Client.ActiveDefinition(ctx, id)
	if err != nil || live == nil || live.CPU == nil {
		return nil, err
	}
	e := emulatorOf(live)
	if e.Machine = ""; e.Arch != "x86_64" && e.Arch != "i686" {
		return nil, nil
	}
	passthrough := live.CPU.Mode == "host-passthrough" || live.CPU.Mode == "maximum"
	const op = "read the guest's CPU"
	needs, err := libvirt.Query(ctx, n.Client, op, func(_ context.Context, l *lv.Libvirt) ([]haven.Need, error) {
		host, err := readHostCPU(l, e)
		if err != nil {
			return nil, err
		}
		if passthrough {
			return passedThrough(e, live.CPU, host), nil
		}
		if live.CPU.Model == nil {
			return nil, nil
		}
		features, err := expandCPU(l, live.CPU)
		// What the guest has although its own host does not report it proves nothing about other hosts.
		want := url.Values{"features": {strings.Join(featuresExcept(features, featuresExcept(features, host.features)), " ")}}
		if slices.Contains(host.models, live.CPU.Model.Value) {
			want.Set("model", live.CPU.Model.Value)
		}
		return []haven.Need{{Kind: haven.NeedGuestCPU, Name: emulatorName(e), Value: needQuery(want)}}, err
	})
	if libvirt.FromLibvirt(err) && !passthrough {
		n.Client.Options().Log.Warn("libvirt cannot describe a guest's CPU, so it is not compared before a migration", "vm", live.Name, "error", err)
		return nil, nil
	}
	return needs, libvirt.WrapCallError(op, err)
}

// passedThrough returns the needs of a guest that has its host's CPU. Its definition lists no
// features, so libvirt would migrate it to any CPU, where it would lose some while it uses them.
func passedThrough(e libvirt.Emulator, cpu *libvirtxml.DomainCPU, host hostCPU) []haven.Need {
	hidden := featuresWith(cpu, "disable")
	if cpu.Migratable != "off" && !slices.Contains(featuresWith(cpu, "require"), "invtsc") {
		hidden = append(hidden, "invtsc")
	}
	value := needQuery(url.Values{"features": {strings.Join(featuresExcept(host.features, hidden), " ")}, "hidden": hidden})
	return []haven.Need{{Kind: haven.NeedGuestCPU, Name: emulatorName(e), Value: value}, {Kind: haven.NeedWayBack, Name: emulatorName(e), Value: value}}
}

func (n Needs) checkGuestCPU(ctx context.Context, need haven.Need) haven.NeedCheck {
	e, want, ok := parseEmulatorNeed(need)
	if !ok {
		return unknownNeedFormat(need)
	}
	host, err := libvirt.Query(ctx, n.Client, "compare CPU", func(_ context.Context, l *lv.Libvirt) (hostCPU, error) { return readHostCPU(l, e) })
	if err != nil {
		return emulatorFailed(e, err)
	}
	return host.check(need.Kind, want)
}

// check compares the host's CPU with the value of a NeedGuestCPU or NeedWayBack.
func (h hostCPU) check(kind haven.NeedKind, want url.Values) haven.NeedCheck {
	const named = 5
	const fix = "set a CPU model that all hosts have (see 'virsh hypervisor-cpu-baseline')" + editAndRestartAdvice
	features := strings.Fields(want.Get("features"))
	// Older versions of libvirt list vmx without its details.
	if !slices.ContainsFunc(features, isVMXDetail) || !slices.ContainsFunc(h.features, isVMXDetail) {
		features = slices.DeleteFunc(features, isVMXDetail)
		h.features = slices.DeleteFunc(slices.Clone(h.features), isVMXDetail)
	}
	if kind == haven.NeedWayBack {
		if gained := featuresExcept(h.features, append(features, want["hidden"]...)); len(gained) > 0 {
			return needUnmet("the guest would gain the CPU features "+plain.JoinAtMost(gained, named)+", and could not migrate back", fix)
		}
		return needMet()
	}
	if missing := featuresExcept(features, h.features); len(missing) > 0 {
		return needUnmet("the CPU lacks "+plain.JoinAtMost(missing, named)+", which the running guest has", fix)
	}
	if model := want.Get("model"); model != "" && !slices.Contains(h.models, model) {
		return needUnmet("the running guest's CPU model "+model+" is unknown", "upgrade QEMU and libvirt there")
	}
	return needMet()
}

func isVMXDetail(feature string) bool { return strings.HasPrefix(feature, "vmx-") }

func readHostCPU(l *lv.Libvirt, e libvirt.Emulator) (host hostCPU, err error) {
	text, err := l.ConnectGetDomainCapabilities(libvirt.OptString(e.Path), libvirt.OptString(e.Arch), nil, libvirt.OptString(e.Virt), 0)
	if err != nil {
		return host, err
	}
	var caps struct {
		Modes []struct {
			Name     string                        `xml:"name,attr"`
			Models   []string                      `xml:"model"`
			Features []libvirtxml.DomainCPUFeature `xml:"feature"`
		} `xml:"cpu>mode"`
	}
	if err := xml.Unmarshal([]byte(text), &caps); err != nil {
		return host, err
	}
	for _, mode := range caps.Modes {
		if mode.Name == "custom" {
			host.models = mode.Models
		}
		if mode.Name == "host-model" && len(mode.Models) > 0 {
			host.features, err = expandCPU(l, &libvirtxml.DomainCPU{Model: &libvirtxml.DomainCPUModel{Value: mode.Models[0]}, Features: mode.Features})
		}
	}
	return host, err
}

// expandCPU returns all features of a CPU, sorted, including those that its model implies. Versions of
// libvirt describe one CPU with different models, so only such lists can be compared.
func expandCPU(l *lv.Libvirt, cpu *libvirtxml.DomainCPU) ([]string, error) {
	model := "<cpu><arch>x86_64</arch><model>" + domxml.Escape(cpu.Model.Value) + "</model></cpu>"
	text, err := l.ConnectBaselineCPU([]string{model}, lv.ConnectBaselineCPUExpandFeatures)
	if err != nil {
		return nil, err
	}
	var implied libvirtxml.DomainCPU
	if err := implied.Unmarshal(text); err != nil {
		return nil, err
	}
	return sortedNames(featuresExcept(append(featuresWith(&implied, "require"), featuresWith(cpu, "require")...), featuresWith(cpu, "disable"))), nil
}

func featuresWith(cpu *libvirtxml.DomainCPU, policy string) (features []string) {
	for _, f := range cpu.Features {
		if f.Policy == policy {
			features = append(features, f.Name)
		}
	}
	return features
}

// featuresExcept returns the features that are not among the others.
func featuresExcept(features, others []string) []string {
	return slices.DeleteFunc(slices.Clone(features), func(f string) bool { return slices.Contains(others, f) })
}
