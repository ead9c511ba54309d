// Package drill simulates the failure of a host in memory. The real detector evaluates the latest real evidence,
// with that host made silent, and the real recovery machine runs on a copy of the ledger. Their requests get
// simulated answers, based on recent measurements. No power command is sent, nothing is committed and no VM is
// started.
package drill
