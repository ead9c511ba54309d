// Package operator serves the operator API: routes, commands and the audit log.
//
// Its sub-packages have what operators read, such as views, the doctor and metrics, and the planned work
// that they request: joins, removals, rolls and rebalancing. No other group imports this one.
package operator
