package config

import (
	"maps"
	"slices"
	"strings"
	"testing"
)

func mergeBase() Settings {
	return Settings{
		"cluster": "c", "fencing.action": "off", "fencing.levels": "[[bmc]]", "hosts.a.address": "10.0.0.1",
		"notify.email.0.name": "ops", "notify.email.0.to": "[a@example.org]", "notify.email.1.name": "dev",
		"fencing.devices.pdu.command.options.plug": "3", "fencing.devices.bmc": emptySection,
	}
}

func TestMerge(t *testing.T) {
	reboot := []Change{{"fencing.action", "off", "reboot"}}
	for fragment, want := range map[string][]Change{
		"fencing: {action: reboot}":                           reboot,
		"\ufeff---\r\nFencing:\r\n  Action: Reboot # now\r\n": reboot,
		"   fencing:\n     action: reboot\n":                  reboot,
		`{"fencing": {"action": "reboot"}}`:                   reboot,
		"hosts: {a: {}}":                                      nil,
		"hosts: {A: {zone: east}}":                            {{"hosts.a.zone", "", "east"}},
		"fencing: {levels: [[pdu]]}":                          {{"fencing.levels", "[[bmc]]", "[[pdu]]"}},
		"fencing: {devices: {bmc: {port: 1}}}":                {{"fencing.devices.bmc", emptySection, ""}, {"fencing.devices.bmc.port", "", "1"}},

		"fencing: {devices: {pdu: {command: {options: {ssl: '1'}}}}}": {{"fencing.devices.pdu.command.options.ssl", "", "1"}},
		"notify: {email: [{name: new}, {Name: DEV, port: 25}]}":       {{"notify.email.1.port", "", "25"}, {"notify.email.2.name", "", "new"}},
	} {
		base := mergeBase()
		got, err := base.Merge("f.yaml", []byte(fragment))
		if err != nil || !slices.Equal(base.Diff(got.Settings), want) {
			t.Errorf("%q changes %v, want %v: %v", fragment, base.Diff(got.Settings), want, err)
		}
		if again, err := got.Settings.Merge("f.yaml", []byte(fragment)); err != nil || !maps.Equal(again.Settings, got.Settings) {
			t.Errorf("%q: a second merge changes %v: %v", fragment, got.Settings.Diff(again.Settings), err)
		}
	}
}

func TestMergeRefuses(t *testing.T) {
	for fragment, want := range map[string]string{
		"":                                        "has no content",
		"fencing: {acton: reboot}":                "f.yaml:1:11",
		"fencing.limit.count: 2":                  "write fencing: {limit: {count: VALUE}}",
		"fencing: {action: }":                     "has no value",
		"allowed_programs: [/bin/x]":              "is a local key",
		"notify: {email: []}":                     "haven config unset notify.email",
		"notify: {email: [{port: 25}]}":           "without a name",
		"notify: {email: [{name: x}, {name: X}]}": `two entries named "x"`,
	} {
		if _, err := mergeBase().Merge("f.yaml", []byte(fragment)); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: %v, want %q", fragment, err, want)
		}
	}
}
