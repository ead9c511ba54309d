// Package operator serves the operator API: routes, commands and the audit log.
//
// Its sub-packages provide what operators read, such as views, the doctor and metrics, and the planned
// work that they request: joins, removals, rolling updates and rebalancing. The parts of the agent that
// detect and recover from failures do not import these packages.
package operator
