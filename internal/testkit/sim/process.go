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

// process is a simulated agent or helper process.
type process struct {
	heartbeats *helper.Heartbeats // nil for an agent
	disarm     func()             // what a helper with a watchdog does at SIGTERM
	processRun *processRun
	net        *simnet.Process
	hookSocket *hookSocket // nil for a helper, and on a witness
	config     *config.Live
	agent      *agent.Agent // nil for a helper
	stop       context.CancelFunc
	ended      chan struct{}
	once       sync.Once
}

// lingerTime is how long the goroutines of a killed process keep running.
const lingerTime = 200 * time.Millisecond

// kill immediately cuts a process off from the simulated world. Its goroutines end after lingerTime.
func (p *process) kill() {
	if p == nil {
		return
	}
	p.once.Do(func() {
		close(p.processRun.gone)
		p.net.Kill()
		p.processRun.h.watchdog.left(p.processRun)
		if p.agent != nil {
			p.processRun.h.raft.Crash()
		}
		// The goroutines can no longer affect anything. Raft needs the delay to answer callers that would
		// otherwise block forever if it were shut down while its disk hangs.
		p.processRun.h.c.wg.Go(func() { pass(lingerTime); p.stop() })
	})
}
