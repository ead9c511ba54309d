package obs

import "sync"

// campaign recognises the messages that Raft repeats at each attempt to win an election. A host that is cut off
// tries every few seconds, which would bury the rest of its log. It is safe for concurrent use.
type campaign struct {
	mu     sync.Mutex
	logged map[string]bool // the keys of the messages since this host last followed a master, or was one
}

// repeats reports whether the present campaign has logged a message before. key tells its subjects apart.
func (c *campaign) repeats(msg, key string) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	switch msg {
	case "entering follower state", "entering leader state":
		c.logged = nil
		return false
	case "entering candidate state", "pre-vote successful, starting election",
		"pre-vote campaign failed, waiting for election timeout", "Election timeout reached, restarting election":
		key = msg
	case "failed to make requestVote RPC": // once for each voter
	default:
		return false
	}
	if c.logged[key] {
		return true
	}
	if c.logged == nil {
		c.logged = map[string]bool{}
	}
	c.logged[key] = true
	return false
}
