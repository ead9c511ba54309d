package sim

// Traffic counts the bytes that a machine sent on each port, and the records that it read.
type Traffic struct {
	Gossip  uint64 // packets and streams of memberlist
	API     uint64 // reports, their answers, Raft
	Records uint64 // heartbeat records read from all stores
}

// Traffic returns the machine's totals since the simulation began.
func (h *Host) Traffic() Traffic {
	return Traffic{Gossip: h.net.Sent(h.c.config.Gossip.Port), API: h.net.Sent(h.c.config.API.Port), Records: h.records.Load()}
}
