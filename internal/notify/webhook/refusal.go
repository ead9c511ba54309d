package webhook

import (
	"cmp"
	"fmt"
	"net/http"
	"regexp"
	"strconv"
	"time"

	"github.com/haven-ha/haven/internal/notify"
)

// maxChatPause caps the delay that a chat can request. People wait for these messages, and Discord's
// Retry-After can be in milliseconds.
const maxChatPause = time.Minute

// mattermostError matches the body of Mattermost's errors. It answers 400 to whatever goes wrong with a webhook,
// including an outage of its database.
var mattermostError = regexp.MustCompile(`"id": ?"[\w.]+\.app_error"`)

// refusal converts an answer other than 2xx into an error. The error never quotes the body, in which Mattermost
// repeats the secret part of the URL.
func (s *Sender) refusal(where string, answer *http.Response, body []byte) *notify.Error {
	code := answer.StatusCode
	e := &notify.Error{Err: fmt.Errorf("post to %s: the server answers %d %s%s", where, code, http.StatusText(code), s.advice(code))}
	switch code {
	case http.StatusBadRequest:
		// A message that other servers reject must leave the queue, or it would hold back those behind it.
		e.Permanent = !mattermostError.Match(body)
	case http.StatusRequestEntityTooLarge, http.StatusUnprocessableEntity:
		e.Permanent = true // The server rejects this particular message.
	case http.StatusTooManyRequests, http.StatusServiceUnavailable:
		e.RetryAfter = retryAfter(answer.Header.Get("Retry-After"), s.cfg.Now())
		if s.cfg.Format.isChat() {
			e.RetryAfter = min(e.RetryAfter, maxChatPause)
		}
	}
	return e
}

// advice returns the clause that says what to check after a status, or "".
func (s *Sender) advice(code int) string {
	checkURL := "that the URL in " + cmp.Or(s.cfg.URLKey, "the webhook's settings") + " is complete and still valid"
	switch code {
	case http.StatusBadRequest:
		return fmt.Sprintf("; check that the service works, that it takes the format %s, and %s", cmp.Or(s.cfg.Format, JSON), checkURL)
	case http.StatusUnauthorized, http.StatusForbidden, http.StatusNotFound, http.StatusGone:
		return "; check " + checkURL
	case http.StatusProxyAuthRequired:
		return "; check the user name and password in " + s.proxyKey()
	}
	if code/100 == 3 {
		return "; redirects are not followed"
	}
	return ""
}

// retryAfter parses a Retry-After header, in seconds or as a date, and caps the delay at notify.MaxRetryAfter.
func retryAfter(text string, now time.Time) time.Duration {
	var d time.Duration
	if n, err := strconv.Atoi(text); err == nil {
		d = time.Duration(min(n, int(notify.MaxRetryAfter/time.Second))) * time.Second
	} else if at, err := http.ParseTime(text); err == nil {
		d = at.Sub(now)
	}
	return max(0, min(d, notify.MaxRetryAfter))
}
