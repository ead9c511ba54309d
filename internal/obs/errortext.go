package obs

import (
	"log/slog"
	"regexp"
	"strings"
)

// errorText shortens the errors in a log line: it removes Go jargon and redundant prefixes, and
// reduces Raft server IDs to host names. It works on text, because many errors come from another host
// or process.
type errorText struct {
	socket, decoder, eof, steps, request, server *regexp.Regexp
	terms                                        *strings.Replacer
}

func newErrorText() errorText {
	return errorText{
		// A net.OpError, of which the remote address and the cause are kept.
		socket:  regexp.MustCompile(`(?:dial /\S+: )?\b(?:dial|read|write) (?:tcp|udp|unix)[46]? (?:\S+->)?(\S+): (?:(?:connect|read|write|sendto): )?([^:;\n]+)`),
		decoder: regexp.MustCompile(`msgpack (?:de|en)code error(?: \[pos \d+\])?: ((?:read|write) tcp)`),
		eof:     regexp.MustCompile(`(?m)(^|: )(?:unexpected )?EOF$`),
		// Steps that only repeat the line's message or its host.
		steps: regexp.MustCompile(`^(?:dial raft server \S+: |report to \S+: (?:open connection: |misdirected request: )?|` +
			`commit [a-z-]+: apply command: |1 error occurred:\s+\* failed to join \S+: )`),
		request: regexp.MustCompile(`\b(?:GET|POST) /v1/agent/\S+ at (\S+): `),
		// A server's ID is host/random. Raft prints it alone, with an address, or as a struct.
		server: regexp.MustCompile(`^(?:\{\w+ )?([\w.-]+)/[0-9a-f]{16}\b`),
		terms: strings.NewReplacer("wait for answer: context deadline exceeded", "no answer in time",
			"context deadline exceeded", "timed out", "i/o timeout", "timed out", "context canceled", "cancelled",
			"use of closed network connection", "connection closed", "http2: client connection lost", "connection lost", "\n", "; "),
	}
}

func (e errorText) replace(a slog.Attr) slog.Attr {
	switch a.Key {
	case "error", "err", "after_error":
		if a.Value.Any() == nil {
			return slog.Attr{}
		}
		return slog.String(a.Key, e.shorten(a.Value.String()))
	case "peer", "target", "candidate", "from", "server_id", "last_leader_id":
		if m := e.server.FindStringSubmatch(a.Value.String()); m != nil {
			return slog.String(a.Key, m[1])
		}
	}
	return a
}

func (e errorText) shorten(text string) string {
	text = e.steps.ReplaceAllString(strings.TrimSpace(text), "")
	text = e.request.ReplaceAllString(text, "request to $1: ")
	text = e.decoder.ReplaceAllString(text, "$1")
	text = e.socket.ReplaceAllString(text, "$2 ($1)")
	text = e.eof.ReplaceAllString(text, "${1}unexpected end of data")
	return e.terms.Replace(text)
}
