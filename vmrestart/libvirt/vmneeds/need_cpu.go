package vmneeds

import (
	"cmp"
	"context"
	"net/url"
	"slices"
	"strings"

	lv "github.com/digitalocean/go-libvirt"
	"libvirt.org/go/libvirtxml"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/vmrestart/libvirt"
)

// cpu lists the x86 CPU features without which libvirt refuses the start. The features that
// host-model or host-passthrough bring are not needed: a restarted guest gets the new host's.
func (l *needList) cpu(ctx context.Context) error {
	c, e := l.def.CPU, emulatorOf(l.def)
	if c == nil || (e.Arch != "x86_64" && e.Arch != "i686") {
		return nil
	}
	custom := c.Mode == "" || c.Mode == "custom"
	check := c.Check
	if check == "" && (c.Mode == "host-model" || (custom && e.Virt == "kvm")) {
		check = "partial"
	}
	if check == "" || check == "none" {
		return nil
	}
	want := url.Values{}
	for _, f := range c.Features {
		if policy := cmp.Or(f.Policy, "require"); policy == "require" || policy == "disable" {
			want.Add(policy, f.Name)
		}
	}
	if custom && c.Model != nil && want.Has("disable") { // VMNeeds.CPUModel covers unchanged models only.
		want.Set("model", c.Model.Value)
	} else if want.Del("disable"); len(want) == 0 {
		return nil
	}
	want.Set("check", check)
	if l.live != nil || want.Has("model") {
		// libvirt's comparison is stricter than its start. Drop what it fails on this host too.
		missing, err := l.missingCPU(ctx, e, want)
		if err != nil && !libvirt.EmulatorRefused(err) {
			return libvirt.WrapCallError("compare CPU", err)
		}
		if slices.Contains(missing, want.Get("model")) {
			want.Del("model")
			want.Del("disable")
		}
		if l.live != nil {
			want["require"] = slices.DeleteFunc(want["require"], func(f string) bool { return slices.Contains(missing, f) })
		}
	}
	if want.Has("model") || len(want["require"]) > 0 {
		l.add(NeedCPU, emulatorName(e), needQuery(want))
	}
	return nil
}

func (n Needs) checkCPU(ctx context.Context, need haven.Need) haven.NeedCheck {
	e, want, ok := parseEmulatorNeed(need)
	if !ok {
		return unknownNeedFormat(need)
	}
	missing, err := n.missingCPU(ctx, e, want)
	switch {
	case err != nil:
		return emulatorFailed(e, err)
	case len(missing) > 0:
		return needUnmet("the CPU does not provide "+strings.Join(missing, ", "),
			"give the VM a CPU that all hosts have (virsh hypervisor-cpu-baseline), or use mode='host-model'")
	}
	return needMet()
}

// missingCPU returns the model and the required features that this host cannot provide.
func (n Needs) missingCPU(ctx context.Context, e libvirt.Emulator, want url.Values) ([]string, error) {
	return libvirt.Query(ctx, n.Client, "compare CPU", func(ctx context.Context, l *lv.Libvirt) ([]string, error) {
		// A partial check under KVM also accepts features that only the physical CPU has.
		physical := e.Virt == "kvm" && want.Get("check") == "partial"
		var missing []string
		if model := want.Get("model"); model != "" {
			if ok, err := providesCPU(l, e, physical, model, nil, want["disable"]); err != nil {
				return nil, err
			} else if !ok {
				missing = append(missing, model)
			}
		}
		// libvirt compares only CPUs with a model. Without vme, any emulator provides the oldest.
		provides := func(features ...string) (bool, error) {
			var without []string
			if !slices.Contains(features, "vme") {
				without = []string{"vme"}
			}
			return providesCPU(l, e, physical, "486", features, without)
		}
		if ok, err := provides(want["require"]...); ok || err != nil {
			return missing, err
		}
		for _, f := range want["require"] {
			ok, err := provides(f)
			if err = cmp.Or(err, ctx.Err()); err != nil {
				return nil, err
			} else if !ok {
				missing = append(missing, f)
			}
		}
		return missing, nil
	})
}

func providesCPU(l *lv.Libvirt, e libvirt.Emulator, physical bool, model string, require, disable []string) (bool, error) {
	cpu := libvirtxml.DomainCPU{Mode: "custom", Match: "exact", Model: &libvirtxml.DomainCPUModel{Value: model}}
	for _, f := range require {
		cpu.Features = append(cpu.Features, libvirtxml.DomainCPUFeature{Policy: "require", Name: f})
	}
	for _, f := range disable {
		cpu.Features = append(cpu.Features, libvirtxml.DomainCPUFeature{Policy: "disable", Name: f})
	}
	text, err := cpu.Marshal()
	if err != nil {
		return false, err
	}
	result, err := l.ConnectCompareHypervisorCPU(libvirt.OptString(e.Path), libvirt.OptString(e.Arch), nil, libvirt.OptString(e.Virt), text, 0)
	if err == nil && result <= int32(lv.CPUCompareIncompatible) && physical {
		result, err = l.ConnectCompareCPU(text, 0)
	}
	if libvirt.FromLibvirt(err) && strings.Contains(err.Error(), "nknown CPU") { // model or feature
		return false, nil
	}
	return result > int32(lv.CPUCompareIncompatible), err
}
