package ledger

import (
	"errors"
	"testing"

	"github.com/haven-ha/haven"
)

// P2: only a boot of the same machine ends the registered one.
func TestBootOfAnotherMachine(t *testing.T) {
	boot := func(id haven.BootID, state haven.StateID, inc haven.Incarnation, uuid string) RegisterHost {
		c := register("a", id, state, inc)
		c.UUID, c.Level = uuid, impostorLevel
		return c
	}
	refused := func(concurrent bool) []Command {
		return with(three(), RefuseBoot{Host: "a", Impostor: Impostor{Boot: "a2", Concurrent: concurrent}})
	}
	identified := with(three(), boot("a1", "sa", 2, "u"))
	for name, tt := range map[string]struct {
		before  []Command
		do      RegisterHost
		refused bool
	}{
		"rebooted":                 {three(), boot("a2", "sa", 3, ""), false},
		"reinstalled":              {identified, boot("a2", "new", 1, "u"), false},
		"reinstalled without UUID": {three(), boot("a2", "new", 1, ""), true},
		"cloned":                   {identified, boot("a2", "sa", 3, "other"), true},
		"ran at the same time":     {refused(true), boot("a2", "sa", 3, ""), true},
		"identified late":          {refused(false), boot("a2", "sa", 3, ""), false},
		"replaced after a proof":   {dead(), boot("a2", "new", 1, "other"), false},
	} {
		t.Run(name, func(t *testing.T) {
			s := build(t, three()...)
			s.Level = impostorLevel
			for _, c := range tt.before[len(three()):] {
				if err := s.Apply(c, pos); err != nil {
					t.Fatal(err)
				}
			}
			err := s.Apply(tt.do, pos)
			if errors.Is(err, ErrRejected) != tt.refused || (s.VMs[vm1].Phase == PhaseOwned) != tt.refused {
				t.Errorf("the VM is %s after: %v", s.VMs[vm1].Phase, err)
			}
			if err == nil && s.Hosts["a"].Impostors != nil {
				t.Error("a registered boot is still an impostor")
			}
		})
	}
}
