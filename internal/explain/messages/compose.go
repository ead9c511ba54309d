package messages

import (
	"cmp"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/notify"
	"github.com/haven-ha/haven/internal/plain"
	"github.com/haven-ha/haven/internal/plain/holds"
)

const (
	// describedItems is how many items a message describes in full. It gives only the titles of the others.
	describedItems = 3
	// maxFurtherAdvice is the size in bytes of Event.Also, which must fit into a chat message. Entries that
	// exceed it wait for the next message.
	maxFurtherAdvice = 600
)

// item is one thing that a message reports: an entry, a failure that is over, or both.
type item struct {
	entry
	// live is set if the status still has the entry.
	live bool
	// failure is the ID of the failure, if it reports one.
	failure string
}

func (i item) severity() notify.Severity {
	if !i.live && i.Severity != client.SeverityOK { // Its entry is not shown, but the failure has left something to do.
		return notify.Warning
	}
	return i.entry.severity()
}

// items returns what a message about the news reports, the most urgent first.
func items(r *reading, n news) (all []item) {
	for _, e := range n.entries {
		all = append(all, item{entry: e, live: true})
	}
	for _, id := range slices.Sorted(maps.Keys(n.failures)) {
		s := n.failures[id]
		same := func(e entry) bool { return e.Subject == s.Subject && e.Incident == s.Incident }
		it := item{Summary: s, failure: id}
		if i := slices.IndexFunc(r.entries, same); i >= 0 {
			it.entry, it.live = r.entries[i], true
			all = slices.DeleteFunc(all, func(other item) bool { return other.failure == "" && same(other.entry) })
		}
		all = append(all, it)
	}
	slices.SortStableFunc(all, func(a, b item) int {
		return cmp.Or(cmp.Compare(b.severity(), a.severity()), cmp.Compare(b.need, a.need))
	})
	return all
}

// compose returns the message for the news and for the subjects that are over. It changes nothing.
func (c *Conversation) compose(now time.Time, r *reading, n news) Message {
	var all []item
	if n.isDue {
		all = items(r, n)
	}
	all, also := withinAdviceLimit(all)
	ended := c.ended(now, all)
	var m Message
	if len(all) > 0 {
		m.Event = c.reportItems(r, all)
		m.Event.Also = also
	} else {
		m.Event = c.reportEnds(r, ended)
	}
	m.Event.Audience, m.Event.Conversation = notify.OnlyBrief, c.conversationOf(now, m.Event, all, ended)
	for _, it := range all {
		told, known := c.open(it.Subject)
		if known {
			m.Event.Resolves = max(m.Event.Resolves, told.severity)
		}
		if it.failure != "" {
			m.Failures = append(m.Failures, it.failure)
			if it.Subject.Topic != client.TopicVMStops { // Whoever wants only critical messages must learn of a failover, however quick.
				m.Event.Resolves = notify.Critical
			}
		}
		if it.live {
			m.Records = append(m.Records, Record{
				At: c.nextTime(now, it.Subject), subject: it.Subject, state: it.state, title: it.Title,
				severity: max(m.Event.Severity, m.Event.Resolves), conversation: m.Event.Conversation,
			})
		} else if it.Subject.Topic == client.TopicVMStops && !known { // The next crash continues this conversation.
			m.Records = append(m.Records, Record{
				At: c.nextTime(now, it.Subject), subject: it.Subject, over: true, severity: notify.Info, conversation: m.Event.Conversation,
			})
		}
	}
	for _, told := range ended {
		m.Event.Resolves = max(m.Event.Resolves, told.severity)
		m.Records = append(m.Records, Record{At: c.nextTime(now, told.subject), subject: told.subject, over: true, severity: notify.Info})
	}
	return m
}

// nextTime returns the time for a subject's next record. The ledger ignores one that is not later, and masters' clocks may differ.
func (c *Conversation) nextTime(now time.Time, subject client.Subject) time.Time {
	if last := c.told[subject].At; !now.After(last) {
		return last.Add(time.Millisecond)
	}
	return now
}

// withinAdviceLimit returns the items whose advice fits into one message, and the advice of all but the first.
func withinAdviceLimit(all []item) (kept []item, also []string) {
	var given []string
	room := maxFurtherAdvice
	for _, it := range all {
		line := it.Title + ". " + do(it.Summary)
		switch {
		case len(kept) == 0, it.need < needsAttention, slices.Contains(given, do(it.Summary)):
		case len(line) > room:
			continue
		default:
			also, room = append(also, line), room-len(line)
		}
		kept, given = append(kept, it), append(given, do(it.Summary))
	}
	return kept, also
}

// ended returns the records of the subjects that a message with these items closes, the most severe first. A subject
// that is slow to end, because it may come back, is closed only when its time has come.
func (c *Conversation) ended(now time.Time, all []item) (records []Record) {
	for subject, since := range c.goneAt {
		reported := slices.ContainsFunc(all, func(it item) bool { return it.Subject == subject })
		if reported || now.Add(joinsWithin).Sub(since) >= rulesFor(subject.Topic).endsAfter {
			records = append(records, c.told[subject])
		}
	}
	slices.SortFunc(records, func(a, b Record) int {
		return cmp.Or(cmp.Compare(b.severity, a.severity), a.At.Compare(b.At), cmp.Compare(a.Encode(), b.Encode()))
	})
	return records
}

func (c *Conversation) reportItems(r *reading, all []item) notify.Event {
	mostUrgent := all[0]
	// An outage of the whole cluster is the cause of whatever comes with it.
	if i := slices.IndexFunc(all, func(it item) bool { return it.Subject.Topic == client.TopicOutage }); i > 0 {
		all = slices.Concat(all[i:i+1], all[:i], all[i+1:])
	}
	lead := all[0]
	told, known := c.open(lead.Subject)
	e := notify.Event{
		Kind: kindOf(lead, known), Severity: mostUrgent.severity(), Host: lead.Host, Incident: lead.Incident, Title: lead.Title, Do: do(mostUrgent.Summary),
		Reminder: known && lead.failure == "" && told.state == lead.state,
	}
	if !known {
		e.Severity = max(e.Severity, notify.Warning)
	}
	if t := lead.Subject.Topic; t == client.TopicVMStops || t == client.TopicVMDisks || t == client.TopicVMGuest {
		e.VM = haven.VMID(lead.Subject.Name)
	}
	e.ID = notify.NewID(e.Kind, cmp.Or(lead.failure, string(lead.Incident)), version(lead.Subject, told.At, lead.state))
	var sentences, titles []string
	for i, it := range all {
		if i < describedItems {
			sentences = append(sentences, it.Happened)
			if it.Of != "readiness" || !slices.Contains(sentences, it.Affected) { // It is the same for all risks.
				sentences = append(sentences, it.Affected)
			}
		} else {
			titles = append(titles, it.Title)
		}
	}
	if len(titles) > 0 {
		sentences = append(sentences, "Besides: "+strings.Join(titles, "; ")+".")
	}
	switch headline := r.st.Sentence; {
	case lead.down && !r.headlineIsAboutOthers(lead.entry), strings.HasPrefix(headline, lead.Title): // The headline also counts the VMs.
		e.Title = strings.TrimSuffix(headline, ".")
	case !lead.live, r.st.VMsUp < r.st.VMs:
		sentences = append(sentences, "Now: "+headline)
	}
	if !mostUrgent.live && known {
		return c.asResolved(e, r, lead.Title, sentences)
	}
	e.Text = strings.Join(sentences, " ")
	return e
}

// asResolved completes a message that says that something is over. While another problem keeps VMs from running, its
// title and its advice are about that, because people read "Resolved" as the end of the whole event.
func (c *Conversation) asResolved(e notify.Event, r *reading, title string, sentences []string) notify.Event {
	e.Title, e.Text = "Resolved: "+title, strings.Join(sentences, " ")
	isProblem := func(other entry) bool { return other.Of == "incident" || other.need != needsNothing }
	if r.st.VMsUp >= r.st.VMs || !slices.ContainsFunc(r.entries, isProblem) {
		return e
	}
	e.Title = strings.TrimSuffix(r.st.Sentence, ".")
	e.Text = "Only this is over: " + title + ". " + e.Text
	for _, other := range r.entries {
		if told, known := c.open(other.Subject); known && told.state == other.state && other.need >= needsAttention {
			e.Do = do(other.Summary)
			break
		}
	}
	return e
}

// kindOf returns the kind of a message that begins with an item. known is set if people know of its subject.
func kindOf(it item, known bool) string {
	own := rulesFor(it.Subject.Topic)
	aboutHost := it.Of == "incident" || it.Subject.Topic == client.TopicHost
	vmsWait := it.Subject.Topic == client.TopicHeldVMs || it.Step == holds.StepRetry
	waitsForPerson := it.need == needsAction && (aboutHost || vmsWait)
	switch {
	case waitsForPerson && (known || it.Of != "incident"):
		return kindActionRequired
	case !known:
		return own.begins
	case it.failure != "":
		return cmp.Or(own.ends, own.begins)
	case aboutHost && it.need == needsAttention:
		return kindActionRequired
	case aboutHost:
		return "verdict-changed"
	}
	return own.begins
}

// version tells a message from all others about its subject. A new master that repeats it gets the same result.
func version(subject client.Subject, lastTold time.Time, s state) string {
	return hash(Record{subject: subject, state: s}.Encode() + strconv.FormatInt(lastTold.UnixMilli(), 10))
}

// reportEnds returns the message that only says what is over. It is zero if none of that needs one.
func (c *Conversation) reportEnds(r *reading, ended []Record) (e notify.Event) {
	ended = slices.DeleteFunc(slices.Clone(ended), func(told Record) bool { return endKind(told) == "" })
	if len(ended) == 0 {
		return e
	}
	lead := ended[0]
	e = notify.Event{Kind: endKind(lead), Severity: notify.Info}
	var sentences, titles []string
	if s, found := r.resolved(lead.subject); found {
		sentences = append(sentences, s.Happened, s.Affected)
		e.Host = s.Host
		e.Incident = s.Incident
		e.Do = do(s)
	}
	for _, told := range ended[1:] {
		if told.title != lead.title && !slices.Contains(titles, told.title) {
			titles = append(titles, told.title)
		}
	}
	if len(titles) > 0 {
		sentences = append(sentences, "Also resolved: "+plain.JoinAtMost(titles, describedItems)+".")
	}
	e.ID = notify.NewID(e.Kind, string(e.Incident), version(lead.subject, lead.At, state{}))
	return c.asResolved(e, r, lead.title, append(sentences, "Now: "+r.st.Sentence))
}

// conversationOf returns the thread of a message: that of its subjects, or of a recent message whose subject goes on, or its own.
func (c *Conversation) conversationOf(now time.Time, e notify.Event, all []item, ended []Record) string {
	for _, it := range all {
		if told, known := c.open(it.Subject); known {
			return told.conversation
		}
	}
	for _, it := range all {
		if told := c.told[it.Subject]; told.conversation != "" && now.Sub(told.At) < continuesWithin {
			return told.conversation
		}
	}
	if len(all) == 0 && len(ended) > 0 {
		return ended[0].conversation
	}
	var latest Record
	for _, told := range c.told {
		if !told.over && cmp.Or(told.At.Compare(latest.At), cmp.Compare(told.conversation, latest.conversation)) > 0 {
			latest = told
		}
	}
	if now.Sub(latest.At) < continuesWithin {
		return latest.conversation
	}
	return e.Thread()
}
