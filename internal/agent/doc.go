// Package agent builds the agent that runs on every host, and runs it. It has no logic of its own.
//
// The agent's parts are in five groups: core, watch, host, master and operator. Each group imports only
// those before it, and its wire_*.go file shows what each part is given. peers.go shows which part
// answers each call from another agent, and run.go which loops run. Package system connects the agent
// to a real host. See docs/dev/architecture.md.
package agent
