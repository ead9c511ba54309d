package sim

import (
	"reflect"
	"time"
	"unsafe"

	"github.com/haven-ha/haven/internal/agent"
	"github.com/haven-ha/haven/internal/agent/core/consensus"
)

// answerLeft fails the leadership verifications that are still queued in a stopped Raft. Raft 1.8 never
// answers them if its main loop was blocked on the disk. A real process would exit, but here the blocked
// callers would keep the bubble from ending. The queue is unexported, hence the reflection.
func answerLeft(a *agent.Agent, after time.Duration) {
	pass(after)
	node := field(reflect.ValueOf(a).Elem(), "consensus").Interface().(*consensus.Node)
	raft := field(reflect.ValueOf(node.Election).Elem(), "raft").Elem()
	questions := field(raft, "verifyCh")
	for {
		q, ok := questions.TryRecv()
		if !ok {
			return
		}
		answer := field(q.Elem(), "errCh")
		if !answer.IsNil() && !field(q.Elem(), "responded").Bool() { // Raft closes the channel with its answer.
			answer.TrySend(reflect.ValueOf(errGone))
		}
	}
}

// field reaches a field of a struct whether or not it is exported.
func field(v reflect.Value, name string) reflect.Value {
	f := v.FieldByName(name)
	return reflect.NewAt(f.Type(), unsafe.Pointer(f.UnsafeAddr())).Elem()
}
