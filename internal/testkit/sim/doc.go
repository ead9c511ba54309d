// Package sim runs whole clusters of production agents in virtual time: each
// cluster in one testing/synctest bubble, over a simulated network, stores,
// BMCs, disks and machines, with faults from a seed or a script. Everything
// above the interfaces of agent.Deps is the real thing: gossip, Raft, TLS,
// HTTP, failure detection, recovery and orders. So are the helpers and their heartbeats.
//
// At every event, a checker that is independent of the agents compares the true state
// of the simulated world with the safety promises (P1, P2 and so on). It also checks
// the VMs' policies (RULE): no order may break a strict group, leave the allowed hosts
// or start a VM that a user stopped. At the end all faults are healed, every VM must run
// exactly once, and porcupine checks that the ledger operations were linearizable.
//
//	go test ./internal/testkit/sim/                           scripts and a few seeds
//	go test ./internal/testkit/sim/ -run TestSeeds -args -seeds 500
//	go test ./internal/testkit/sim/ -run TestSeeds -args -seed 17 -trace
//	go test ./internal/testkit/sim/ -run TestConfiguredSeeds/pills -args -seeds 20
//	go test ./internal/testkit/sim/ -run TestPairs -args -pairs
//	go test ./internal/testkit/sim/ -run TestMinimise -args -minimise 17
//
// The make targets build the tests with a seeded runtime, in which a seed repeats exactly:
// see docs/dev/seeds.md. A plain "go test" uses Go's own scheduling, so that a failure may
// need several runs of a seed to come back; -repeat N does that.
//
// Virtual time stops, without an error, if a goroutine blocks on a mutex or on
// something outside the bubble. After several minutes of real time without progress,
// a monitor prints all goroutines and ends the test.
package sim
