package messages

import (
	"net/url"
	"strconv"
	"strings"
	"time"

	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/notify"
	"github.com/haven-ha/haven/internal/plain"
)

// Record is what people were last told about a subject. The ledger keeps it, so that a new master neither repeats a
// message nor forgets to report an end.
type Record struct {
	At time.Time

	subject client.Subject
	state
	over bool
	// severity is the highest of all messages since the subject began.
	severity     notify.Severity
	title        string
	conversation string
}

// recordPrefix tells these records from the other IDs of alarms in the ledger.
const recordPrefix = "status?"

// Encode returns all but the time as the ID of an alarm.
func (r Record) Encode() string {
	return recordPrefix + url.Values{
		"topic": {string(r.subject.Topic)}, "name": {r.subject.Name}, "over": {strconv.FormatBool(r.over)},
		"need": {strconv.Itoa(int(r.need))}, "down": {strconv.FormatBool(r.down)}, "advice": {r.advice},
		"severity": {r.severity.String()}, "title": {r.title}, "conversation": {r.conversation},
	}.Encode()
}

// Decode is the reverse of Encode. It returns false for the ID of any other alarm.
func Decode(id string, at time.Time) (Record, bool) {
	query, isRecord := strings.CutPrefix(id, recordPrefix)
	v, err := url.ParseQuery(query)
	if !isRecord || err != nil {
		return Record{}, false
	}
	level, err := strconv.Atoi(v.Get("need"))
	severity, known := notify.ParseSeverity(v.Get("severity"))
	return Record{
		At: at, subject: client.Topic(v.Get("topic")).Of(v.Get("name")), over: v.Get("over") == "true",
		need: need(level), down: v.Get("down") == "true", advice: v.Get("advice"),
		severity: severity, title: v.Get("title"), conversation: v.Get("conversation"),
	}, err == nil && known
}

// StillDown returns a sentence about the subjects whose VMs people last heard to be down, or "". It has a leading
// space, so that it can be appended. records are in the order of New.
func StillDown(records []Record) string {
	var titles []string
	for _, r := range New(records).Records() {
		if r.down && !r.over {
			titles = append(titles, r.title)
		}
	}
	if len(titles) == 0 {
		return ""
	}
	return " This is not over: " + plain.JoinAtMost(titles, describedItems) + ". See 'haven status'."
}
