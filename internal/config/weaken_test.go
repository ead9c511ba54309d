package config

import "testing"

func TestChangesThatWeakenProtection(t *testing.T) {
	for _, tt := range []struct {
		key, old, next string // as an operator types them; empty if the key is not set
		weakens        bool
	}{
		{"fencing.lease", "true", "false", true},
		{"fencing.lease", "yes", "", true},
		{"fencing.lease", "", "true", false},
		{"fencing.watchdog.device", "auto", `""`, true},
		{"fencing.watchdog.device", "auto", "", true},
		{"hosts.a.fencing.watchdog.device", "", `""`, true},
		{"fencing.watchdog.device", "", "auto", false},
		{"fencing.action", "reboot", "none", true},
		{"hosts.a.fencing.action", "", "blink", true},
		{"fencing.action", "reboot", "off", false},
		{"fencing.levels", "[[bmc], [pdu]]", "[[bmc]]", true},
		{"fencing.levels", "", "[[bmc]]", false},
		{"fencing.devices.bmc.driver", "ipmi", "", true},
		{"hosts.a.fencing.devices.bmc.address", "192.0.2.1", "192.0.2.2", false},
		{"fence_without_store", "", "true", true},
		{"restart.protect", "", "opt-in", true},
		{"restart.start_guard", "enforce", "off", true},
		{"restart.start_guard", "", "warn", true},
		{"restart.start_guard", "warn", "", false},
		{"fencing.pulled_plug", "", "operator", true},
		{"fencing.pulled_plug", "operator", "", false},
		{"notify.webhook.0.name", "chat", "", true},
		{"notify.webhook.0.name", "", "chat", false},
		{"migration.max_total", "", "4", false},
		{"hosts.a.zone", "east", "west", false},
	} {
		with := func(value string) Settings {
			if value == "" {
				return Settings{}
			}
			s, err := Settings{}.Set(tt.key, value)
			if err != nil {
				t.Fatal(err)
			}
			return s
		}
		changes := with(tt.old).Diff(with(tt.next))
		if len(changes) != 1 || changes[0].MayWeakenProtection() != tt.weakens {
			t.Errorf("%+v: want %v", changes, tt.weakens)
		}
	}
}

func TestProtectiveValuesAreValid(t *testing.T) {
	for key, values := range protectiveValues() {
		for _, value := range values {
			if value == "" {
				continue
			}
			if s, err := (Settings{}).Set(key, value); err != nil || s[key] != value {
				t.Errorf("%s=%s is stored as %q: %v", key, value, s[key], err)
			}
		}
	}
}
