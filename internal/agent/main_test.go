package agent_test

import (
	"testing"

	"github.com/haven-ha/haven/internal/agent"
	"github.com/haven-ha/haven/internal/testkit/fakehost"
)

func TestMain(m *testing.M) {
	agent.AttachFakeHost = fakehost.Attach
	m.Run()
}
