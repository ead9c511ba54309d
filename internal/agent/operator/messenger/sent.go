package messenger

import (
	"context"
	"slices"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/explain/messages"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/sys/atomicfile"
)

// SentMessages are the messages that people have received from this host while it had no master. The ledger cannot
// record them, so the host saves them. An agent that restarts can then still report that the problem is over.
type SentMessages struct {
	// State identifies the data directory. A copy elsewhere may date from before the host was reset.
	State   haven.StateID      `json:"state"`
	SavedAt time.Time          `json:"saved_at"`
	Records []ledger.SentAlarm `json:"records,omitempty"` // empty if nothing is left to report
}

// SentStore keeps one copy of SentMessages. Load returns the zero value if nothing was saved.
type SentStore interface {
	Load() (SentMessages, error)
	Save(sent SentMessages) error
}

// SentFile is a SentStore in the file with that path.
type SentFile string

// SentFileName is the name of a SentFile in the agent's directories.
const SentFileName = "messages.json"

const sentVersion = 1

type sentFileContent struct {
	Version int `json:"version"`
	SentMessages
}

// Load reads the file.
func (f SentFile) Load() (SentMessages, error) {
	content, err := atomicfile.ReadVersioned[sentFileContent](string(f), sentVersion)
	return content.SentMessages, err
}

// Save replaces the file.
func (f SentFile) Save(sent SentMessages) error {
	return atomicfile.WriteJSON(string(f), sentFileContent{sentVersion, sent})
}

// loadAbsence returns the conversation that an earlier run of the agent left open, or nil.
func (ms *Messenger) loadAbsence() *absence {
	var newest SentMessages
	for _, store := range ms.d.SentMessages {
		sent, err := store.Load()
		if err != nil {
			ms.d.Log.Warn("cannot read which messages were sent without a master; no message may report their end", "error", err)
		} else if sent.State == ms.d.State && sent.SavedAt.After(newest.SavedAt) {
			newest = sent
		}
	}
	records := decodeRecords(newest.Records)
	if len(records) == 0 {
		return nil
	}
	ms.saveLater(records) // The earlier run may have been unable to write one of the copies.
	return &absence{conversation: messages.New(records), received: true, lastSentAt: records[len(records)-1].At}
}

// saveLater hands records to RunSave, in place of any that it has not taken yet. Only one goroutine calls it.
func (ms *Messenger) saveLater(records []messages.Record) {
	select {
	case <-ms.toSave:
	default:
	}
	ms.toSave <- SentMessages{State: ms.d.State, SavedAt: time.Now(), Records: encodeRecords(records)}
}

// saveRetryEvery is how often a copy that could not be saved is tried again, as on a full disk.
const saveRetryEvery = time.Second

// RunSave saves the messages that were sent without a master, until ctx ends. It has a goroutine of its own, so
// that a hung disk delays no message (P8).
func (ms *Messenger) RunSave(ctx context.Context) {
	var sent SentMessages
	var outdated []SentStore
	for {
		var retry <-chan time.Time
		if len(outdated) > 0 {
			retry = time.After(saveRetryEvery)
		}
		firstTry := false
		select {
		case <-ctx.Done():
			return
		case sent = <-ms.toSave:
			outdated, firstTry = slices.Clone(ms.d.SentMessages), true
		case <-retry:
		}
		outdated = slices.DeleteFunc(outdated, func(store SentStore) bool {
			err := store.Save(sent)
			if err != nil && firstTry {
				ms.d.Log.Warn("cannot save a copy of the messages that were sent without a master; trying again", "error", err)
			}
			return err == nil
		})
	}
}
