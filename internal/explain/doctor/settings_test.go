package doctor

import (
	"strings"
	"testing"
)

func TestHostThatLagsBehindTheSettings(t *testing.T) {
	for name, c := range map[string]struct {
		a, b    Settings
		differs bool
	}{
		"same":            {Settings{Version: 2}, Settings{Version: 2}, false},
		"during a change": {Settings{Version: 2, Recent: true}, Settings{Version: 1}, false},
		"behind":          {Settings{Version: 2}, Settings{Version: 1}, true},
		"on its file":     {Settings{}, Settings{Version: 2}, true},
		"not saved":       {Settings{Version: 2}, Settings{Version: 2, Problem: "no space"}, true},
	} {
		s := &Collected{Facts: []Facts{{Host: "a", Agent: true, Config: Config{Settings: c.a}}, {Host: "b", Agent: true, Config: Config{Settings: c.b}}}}
		if managed, differs := checkSettings(&reportBuilder{}, s); !managed || differs != c.differs {
			t.Errorf("%s: managed %v, differs %v", name, managed, differs)
		}
	}
}

func TestAdviceForAChangedAddress(t *testing.T) {
	s := healthy()
	s.Facts[0].Config.MissingAddress, s.Facts[0].Config.SettingsInLedger = "10.0.0.9", true
	s.Facts[0].Config.CandidateAddresses = []string{"10.0.0.21"}
	if do := Examine(*s).Findings[0].Advice; !strings.HasPrefix(do, "Give the host that address again") || !strings.HasSuffix(do, "haven host set-address kvm-01 10.0.0.21") {
		t.Error(do)
	}
}
