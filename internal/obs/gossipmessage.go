package obs

import (
	"log/slog"
	"strings"
)

// NewGossipLogger returns a LineLogger for memberlist. Its common lines get a message that says
// what they mean for the cluster; the library's own text stays in "text".
func NewGossipLogger(log *slog.Logger) *LineLogger {
	l := NewLineLogger(log, "memberlist message")
	l.reword = gossipMessage
	return l
}

func gossipMessage(text string) (lineMessage, bool) {
	begins := func(prefix string) bool { return strings.HasPrefix(text, prefix) }
	switch {
	case begins("Decrypt packet failed"), begins("failed to receive:") && strings.Contains(text, "could decrypt"):
		return lineMessage{slog.LevelWarn, "cannot decrypt a gossip message; compare the hosts' keys with 'haven keys list'"}, true
	case begins(`discarding stream with unacceptable label "":`): // Every agent sends a label.
		return lineMessage{slog.LevelInfo, "ignored a connection to the gossip port that named no cluster, such as a port check"}, true
	case begins("discarding packet with unacceptable label"), begins("discarding stream with unacceptable label"):
		return lineMessage{slog.LevelWarn, "ignored a gossip message that is not for this cluster; check the sender's cluster name"}, true
	case begins("Was able to connect to"):
		return lineMessage{slog.LevelWarn, "a host answers gossip over TCP but not over UDP; check for a firewall or packet loss"}, true
	case begins("Push/Pull with"):
		return lineMessage{slog.LevelWarn, "cannot exchange the gossip member list with a host"}, true
	case begins("Refuting a suspect message"), begins("Refuting a dead message"):
		return lineMessage{slog.LevelWarn, "another host missed this host's gossip; announcing that it is alive"}, true
	case begins("Refuting an alive message"): // Usual after a restart of the agent.
		return lineMessage{slog.LevelInfo, "gossip has outdated details of this host; correcting them"}, true
	case begins("Suspect "):
		return lineMessage{slog.LevelInfo, "a host did not answer a gossip probe"}, true
	case begins("Marking "):
		return lineMessage{slog.LevelInfo, "gossip lost contact with a host"}, true
	}
	return lineMessage{}, false
}
