package obs

import (
	"log/slog"
	"regexp"
	"strings"
)

// errorText takes Go's terms out of the errors in a log line. It works on text, because many errors
// come from another host or process. What Haven itself added to an error stays.
type errorText struct {
	socket, decoder, eof *regexp.Regexp
	terms                *strings.Replacer
}

func newErrorText() errorText {
	return errorText{
		// A net.OpError, of which the remote address and the cause are kept.
		socket:  regexp.MustCompile(`(?:dial /\S+: )?\b(?:dial|read|write) (?:tcp|udp|unix)[46]? (?:\S+->)?(\S+): (?:(?:connect|read|write|sendto): )?([^:;\n]+)`),
		decoder: regexp.MustCompile(`msgpack (?:de|en)code error(?: \[pos \d+\])?: ((?:read|write) tcp)`),
		eof:     regexp.MustCompile(`(?m)(^|: )(?:unexpected )?EOF$`),
		terms: strings.NewReplacer("context deadline exceeded", "timed out", "i/o timeout", "timed out", "context canceled", "cancelled",
			"use of closed network connection", "connection closed", "\n", "; "),
	}
}

func (e errorText) replace(a slog.Attr) slog.Attr {
	if a.Key != "error" && a.Key != "err" {
		return a
	}
	if a.Value.Any() == nil {
		return slog.Attr{}
	}
	text := e.decoder.ReplaceAllString(a.Value.String(), "$1")
	text = e.socket.ReplaceAllString(text, "$2 ($1)")
	text = e.eof.ReplaceAllString(text, "${1}unexpected end of data")
	return slog.String(a.Key, e.terms.Replace(text))
}
