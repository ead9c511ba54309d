// Package drill plays the failure of a host through, in memory: the real detector
// judges the last real evidence with the host's words replaced by silence, and the
// real recovery decides over a copy of the ledger. What they ask for is answered as
// it was measured a moment ago. Nothing is commanded, committed or started.
package drill
