package sim

import (
	"errors"
	"time"
)

// BreakConfig puts a typo into the host's haven.yaml, or corrects it. Running programs go on, but
// neither the agent nor the helper starts while it is broken. Once it is corrected, both start.
func (h *Host) BreakConfig(broken bool) {
	if h.badConfig.Swap(broken) == broken {
		return
	}
	h.c.recordFault(broken, h, "its haven.yaml has a typo")
	h.mu.Lock()
	boot, booted := h.boot, time.Since(h.onAt) >= h.c.s.BootTakes
	h.mu.Unlock()
	if !broken && boot != "" && booted {
		h.startHelper(boot)
		h.startAgent(boot)
	}
}

// checkConfig returns why an agent would not start with the host's haven.yaml.
func (h *Host) checkConfig() error {
	if h.badConfig.Load() {
		return errors.New("clutser: unknown key")
	}
	return nil
}
