package sim

// Traffic is what a machine sent, in octets, by port, and what it read.
type Traffic struct {
	Gossip  uint64 // packets and streams of memberlist
	API     uint64 // reports, their answers, Raft
	Records uint64 // beats that were read from all stores
}

// Traffic counts what a machine sent since the beginning.
func (h *Host) Traffic() Traffic {
	return Traffic{Gossip: h.net.Sent(h.c.config.Gossip.Port), API: h.net.Sent(h.c.config.API.Port), Records: h.records.Load()}
}
