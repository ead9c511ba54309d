// Package agent builds the agent that runs on every host from the parts in its sub-packages, and
// runs them. It holds no logic of its own.
//
// The wire_*.go files show what each part is given, peers.go which part answers each call from
// another agent, and run.go which loops run. In each sub-package, part.go declares the part's
// state and dependencies. See docs/dev/architecture.md.
package agent
