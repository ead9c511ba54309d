package messenger

import (
	"context"
	"time"

	"github.com/haven-ha/haven/internal/explain/messages"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/sys/atomicfile"
)

// Told is what this host has told people while it had no master. The ledger cannot record that, so the host
// saves it. An agent that restarts can then still report that the problem is over.
type Told struct {
	SavedAt time.Time          `json:"saved_at"`
	Records []ledger.SentAlarm `json:"records,omitempty"` // empty if nothing is left to report
}

// ToldStore keeps one copy of Told. Load returns the zero value if nothing was saved.
type ToldStore interface {
	Load() (Told, error)
	Save(told Told) error
}

// ToldFile is a ToldStore in the file with that path.
type ToldFile string

// ToldFileName is the name of a ToldFile in the agent's directories.
const ToldFileName = "messages.json"

const toldVersion = 1

type toldFileContent struct {
	Version int `json:"version"`
	Told
}

// Load reads the file.
func (f ToldFile) Load() (Told, error) {
	content, err := atomicfile.ReadVersioned[toldFileContent](string(f), toldVersion)
	return content.Told, err
}

// Save replaces the file.
func (f ToldFile) Save(told Told) error {
	return atomicfile.WriteJSON(string(f), toldFileContent{toldVersion, told})
}

// loadAbsence returns the conversation that an earlier run of the agent left open, or nil.
func (ms *Messenger) loadAbsence() *absence {
	var newest Told
	for _, store := range ms.d.Told {
		told, err := store.Load()
		if err != nil {
			ms.d.Log.Warn("cannot read which messages were sent without a master; no message may report their end", "error", err)
		} else if told.SavedAt.After(newest.SavedAt) {
			newest = told
		}
	}
	records := decodeRecords(newest.Records)
	if len(records) == 0 {
		return nil
	}
	return &absence{conversation: messages.New(records), received: true, lastSentAt: records[len(records)-1].At}
}

// saveLater hands records to RunSave, in place of any that it has not taken yet. Only one goroutine calls it.
func (ms *Messenger) saveLater(records []messages.Record) {
	select {
	case <-ms.toSave:
	default:
	}
	ms.toSave <- Told{SavedAt: time.Now(), Records: encodeRecords(records)}
}

// RunSave saves what people were told without a master, until ctx ends. It has a goroutine of its own, so that a
// hung disk delays no message (P8).
func (ms *Messenger) RunSave(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case told := <-ms.toSave:
			for _, store := range ms.d.Told {
				if err := store.Save(told); err != nil {
					ms.d.Log.Warn("cannot save a copy of the messages that were sent without a master", "error", err)
				}
			}
		}
	}
}
