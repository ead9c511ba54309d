// Package watch groups the parts that watch hosts: storage heartbeats, power readings, probes and
// verdicts, crash dumps, the guests' networks, and this host's watchdog.
//
// A part belongs here if it gathers evidence about a host. What follows from that is the master's decision.
package watch
