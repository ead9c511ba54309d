package config

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/haven-ha/haven"
)

// Source says where a value comes from.
type Source string

// The sources of a value.
const (
	SourceDefault Source = "default"
	SourceProfile Source = "profile" // the default of detection.profile
	SourceCluster Source = "cluster"
	SourceHost    Source = "host" // the host's section of the settings
	SourceFile    Source = "file" // a local key
)

// Value is the value in force of one canonical key.
type Value struct {
	Key    string `json:"key"`
	Value  string `json:"value"`
	Source Source `json:"source"`
}

// Values returns each key that has a value, in the order of the reference. Without a host, those are
// the local keys, the cluster's keys and what the hosts' sections set. With one, they are all keys
// of its section, including those that it inherits; an unknown host has none.
func (c *Config) Values(host haven.HostID) []Value {
	l := &lister{c: c, settings: c.Settings()}
	d, root := settingsDecoder(newSource("", nil))
	l.top = l.settings.branches(d, root)
	own := *c // Fields created from this copy have the current values as their defaults.
	l.section("", section("", "", own.keys()), l.top)
	if host == "" {
		return l.out
	}
	h, ok := c.Hosts[host]
	if !ok {
		return nil
	}
	l.inherited = map[string]Value{}
	for _, v := range l.out {
		l.inherited[v.Key] = v
	}
	l.out, l.host = nil, h
	fields, _ := own.hostKeys(string(host))
	if h.Role == haven.RoleWitness {
		fields = slices.DeleteFunc(fields, func(f field) bool { return f.name == "fencing" || f.name == "response" })
	}
	l.section(HostKey(host, ""), section("", "", fields), l.top.ensureChild("hosts").ensureChild(string(host)))
	return l.out
}

// lister collects the values of the cluster, or of one host.
type lister struct {
	c         *Config
	settings  Settings
	top       *branch
	host      Host
	inherited map[string]Value // the cluster's values, while a host's are listed
	profiles  []*keyNode       // the schema with the defaults of each profile
	out       []Value
}

// section lists the keys of section s. b holds those that are set explicitly.
func (l *lister) section(key string, s field, b *branch) {
	for _, f := range s.inner() {
		inner := b.ensureChild(f.name)
		switch at := subKey(key, f.name); {
		case at == "hosts":
			l.listExplicit(inner, SourceHost)
		case inner.node.shape == shapeValue:
			l.value(at, f)
		case inner.node.shape == shapeSection:
			l.section(at, f, inner)
		case inner.node.shape == shapeTexts:
			l.options(inner)
		case f.name == "devices":
			l.devices(inner)
		default:
			for _, part := range inner.childNames() {
				l.section(subKey(at, part), section("", "", l.entryFields(at, part, f)), inner.ensureChild(part))
			}
		}
	}
}

// entryFields returns the fields of a list's entry. An address may have set the port.
func (l *lister) entryFields(list, part string, f field) []field {
	switch i, _ := strconv.Atoi(part); {
	case list == "notify.email" && i < len(l.c.Notify.Email):
		e := l.c.Notify.Email[i]
		return e.keys()
	case list == "notify.snmp" && i < len(l.c.Notify.SNMP):
		s := l.c.Notify.SNMP[i]
		return s.keys()
	}
	return f.inner()
}

// listExplicit lists only what is set at or below b.
func (l *lister) listExplicit(b *branch, source Source) {
	if b.value != "" {
		l.out = append(l.out, Value{b.key, b.value, source})
	}
	for _, part := range b.childNames() {
		l.listExplicit(b.children[part], source)
	}
}

// options lists a fence agent's options. A host's own replace all of the cluster's.
func (l *lister) options(b *branch) {
	_, rest, ofHost := SplitHostKey(b.key)
	switch {
	case !ofHost:
		l.listExplicit(b, SourceCluster)
	case l.settings.has(b.key):
		l.listExplicit(b, SourceHost)
	default:
		for _, key := range sortedKeys(l.inherited) {
			if Within(key, rest) {
				l.out = append(l.out, Value{HostKey(l.host.ID, key), l.inherited[key].Value, SourceCluster})
			}
		}
	}
}

// devices lists the fence devices, without the defaults that belong to other drivers.
func (l *lister) devices(b *branch) {
	devices := l.c.Fencing.Devices
	if l.inherited != nil {
		devices = l.host.Fencing.Devices
	}
	for _, name := range sortedKeys(devices) {
		v, key, first := devices[name], subKey(b.key, name), len(l.out)
		l.section(key, section("", "", v.keys()), b.ensureChild(name))
		kept := slices.DeleteFunc(l.out[first:], func(value Value) bool {
			return value.Source == SourceDefault && !v.uses(splitKey(value.Key[len(key)+1:])[0])
		})
		l.out = l.out[:first+len(kept)]
	}
}

// uses reports whether the device's driver reads one of the device's keys or sections.
func (v Device) uses(key string) bool {
	switch key {
	case "redfish", "command", "nfs", "ceph":
		return v.Driver == key
	case "cipher_suite":
		return v.Driver == "ipmi"
	case "port":
		return v.Driver == "ipmi" || v.Driver == "redfish"
	case "timeout":
		return v.Driver != "command" && v.Driver != "nfs"
	}
	return true
}

func (l *lister) value(key string, f field) {
	v := Value{Key: key, Value: cmp.Or(f.defaultText, f.requiredValue), Source: SourceDefault}
	_, rest, ofHost := SplitHostKey(key)
	common := l.inherited[clusterKey(rest)]
	switch set, isSet := l.settings[key]; {
	case IsLocal(key):
		v = l.local(v)
	case isSet && ofHost:
		v.Value, v.Source = set, SourceHost
	case isSet:
		v.Value, v.Source = set, SourceCluster
	case common.Source == SourceCluster || common.Source == SourceProfile:
		v.Value, v.Source = common.Value, common.Source
	case !ofHost && l.ofProfile(key):
		v.Source = SourceProfile
	}
	if v.Value != "" {
		l.out = append(l.out, v)
	}
}

// clusterKey returns the key from which a key of a host's section inherits.
func clusterKey(rest string) string {
	if name, ok := strings.CutPrefix(rest, "fencing.limit."); ok {
		return "fencing.limit.per_host." + name
	}
	if strings.HasPrefix(rest, "response.") && !strings.HasSuffix(rest, ".action") {
		return rest + ".action"
	}
	return rest
}

func (l *lister) local(v Value) Value {
	var items []string
	switch v.Key {
	case "allowed_programs":
		for _, p := range l.c.AllowedPrograms {
			items = append(items, yamlScalar(p))
		}
	case "peers":
		for _, a := range l.c.Peers {
			items = append(items, yamlScalar(a.String()))
		}
	}
	if len(items) > 0 {
		v.Value = fmt.Sprintf("[%s]", strings.Join(items, ", "))
	}
	if l.c.src != nil && l.c.src.positions[v.Key].line > 0 {
		v.Source = SourceFile
	}
	return v
}

// ofProfile reports whether the key's default depends on detection.profile.
func (l *lister) ofProfile(key string) bool {
	if l.profiles == nil {
		for _, p := range []Profile{ProfileFast, ProfileCalm, ProfileNormal} {
			l.profiles = append(l.profiles, newKeyNode(section("", "", Default(p).keys())))
		}
	}
	first, _ := l.profiles[0].find(key)
	return key != "detection.profile" && slices.ContainsFunc(l.profiles[1:], func(root *keyNode) bool {
		other, _ := root.find(key)
		return other.defaultText != first.defaultText
	})
}
