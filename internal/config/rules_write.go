package config

import (
	"fmt"
	"strconv"
	"strings"

	"github.com/haven-ha/haven"
)

// YAML writes the rules as ParseRules reads them.
func (r *Rules) YAML() string {
	var b strings.Builder
	for line := range strings.Lines(r.Comment) {
		fmt.Fprintf(&b, "# %s\n", strings.TrimSuffix(line, "\n"))
	}
	if len(r.Groups) > 0 {
		b.WriteString("groups:\n")
	}
	for _, g := range r.Groups {
		fmt.Fprintf(&b, "  %s:\n    rule: %s\n", yamlName(g.Name), g.Rule)
		if g.Strength == haven.GroupStrict {
			fmt.Fprintf(&b, "    strength: %s\n", g.Strength)
		}
		fmt.Fprintf(&b, "    members: %s\n", yamlNames(textsOf(g.Members, func(m Member) string { return m.Name })))
	}
	switch {
	case len(r.VMs) > 0:
		b.WriteString("vms:\n")
	case len(r.Groups) == 0:
		b.WriteString("vms: {}\n")
	}
	for i := range r.VMs {
		r.VMs[i].write(&b)
	}
	return b.String()
}

func (v *VMRules) write(b *strings.Builder) {
	values := PolicyValues(v.Policy)
	fmt.Fprintf(b, "  %s:", yamlName(v.Name))
	if len(values) == 0 && v.Protect == nil {
		b.WriteString(" {}")
	}
	if v.Comment != "" {
		fmt.Fprintf(b, " # %s", v.Comment)
	}
	b.WriteString("\n")
	if v.Protect != nil {
		fmt.Fprintf(b, "    protect: %t\n", *v.Protect)
	}
	for _, value := range values {
		text := yamlNames(value.Items)
		if !isPolicyList(value.Field) {
			text = yamlScalar(value.Items[0])
		}
		fmt.Fprintf(b, "    %s: %s\n", value.Field, text)
	}
}

// yamlName also quotes what other tools could read as a number or a date, such as 007 and 1e3.
func yamlName(name string) string {
	if strings.IndexAny(name, "0123456789_") == 0 {
		return strconv.Quote(name)
	}
	return yamlScalar(name)
}

func yamlNames(names []string) string {
	return "[" + strings.Join(textsOf(names, yamlName), ", ") + "]"
}
