package sim

import (
	"context"
	"sync"
	"time"

	"github.com/haven-ha/haven/internal/agent"
	"github.com/haven-ha/haven/internal/config"
	"github.com/haven-ha/haven/internal/daemon/helper"
	"github.com/haven-ha/haven/internal/testkit/simnet"
)

// process is a running program.
type process struct {
	beats  *helper.Beats // of a helper
	life   *life
	net    *simnet.Process
	config *config.Live
	agent  *agent.Agent // nil: a helper
	stop   context.CancelFunc
	ended  chan struct{}
	once   sync.Once
}

// lingers is how long the goroutines of a killed process run on.
const lingers = 200 * time.Millisecond

// kill takes everything away from a process at once. Its goroutines end a
// little later, without effect.
func (p *process) kill() {
	if p == nil {
		return
	}
	p.once.Do(func() {
		close(p.life.gone)
		p.net.Kill()
		p.life.h.dog.left(p.life)
		if p.agent != nil {
			p.life.h.raft.Crash()
		}
		// What is left runs on for a moment, as it must not matter. Raft needs it
		// to answer whom it would leave waiting for ever when it is shut down while
		// its disk hangs.
		p.life.h.c.wg.Go(func() { pass(lingers); p.stop() })
	})
}
