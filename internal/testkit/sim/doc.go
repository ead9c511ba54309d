// Package sim runs whole clusters of production agents in virtual time: each
// cluster in one testing/synctest bubble, over a simulated network, stores,
// BMCs, disks and machines, with faults from a seed or a script. Everything
// above the interfaces of agent.Deps is the real thing: gossip, Raft, TLS,
// HTTP, judgement, recovery, orders. So are the helpers, with their beats.
//
// The world knows the truth. A checker that knows nothing of the agents' rules
// compares what happens in the world with the promises (P1 to P7) at every
// event; at the end everything is healed and every VM must run exactly once. It
// also knows what users wrote into their VMs' policies and whether they stopped
// them (RULE): no order may break a strict group, leave the allowed hosts or start
// what a user stopped. What masters asked of the ledger and were answered must be
// linearizable, which porcupine checks at the end of each life.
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
// A bubble whose goroutines wait for each other under a mutex, or for something
// outside, stands still without a word. Each run is watched from outside: when
// virtual time has stood still for minutes by the real clock, all goroutines are
// written out and the test ends.
package sim
