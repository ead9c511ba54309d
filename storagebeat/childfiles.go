package storagebeat

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"time"

	"github.com/haven-ha/haven/internal/sys/fileid"
	"github.com/haven-ha/haven/internal/sys/imagechain"
	"github.com/haven-ha/haven/internal/sys/imagelock"
)

// minExtraWait is the least time that AskFiles waits for the other answers once it has the first.
const minExtraWait = 100 * time.Millisecond

// FileTopic is what a FileQuestion asks for.
type FileTopic int

// The topics, each of which sets one field of a FileAnswer.
const (
	// TopicIdentity is [fileid.Of]. It opens nothing.
	TopicIdentity FileTopic = iota
	// TopicChain is [imagechain.Read].
	TopicChain
	// TopicUsage is [imagelock.UsageOf], whose warning applies.
	TopicUsage
)

// FileQuestion is about the file at an absolute path.
type FileQuestion struct {
	Topic FileTopic
	Path  string
	// Format is that of the image, for TopicChain.
	Format string
}

// FileAnswer answers a FileQuestion.
type FileAnswer struct {
	// Answered is false if the storage took too long. The other fields are then empty.
	Answered bool
	Identity string
	Chain    imagechain.Chain
	Usage    imagelock.Usage
	// Failure is read through Err.
	Failure *wireError
}

// Err returns the error of the question. It matches fs.ErrNotExist and fs.ErrPermission where these are the cause.
func (a FileAnswer) Err() error { return fromWire(a.Failure) }

// AskFiles asks the storage all questions at once, and returns an answer for each. Only the first is certain to be
// Answered, so that it does not wait long for another file. It does not touch the store. If the first file hangs, so
// does this child: do not use the one that writes heartbeats.
func (c *Child) AskFiles(ctx context.Context, questions []FileQuestion) ([]FileAnswer, error) {
	record, err := encodeRecords(questions)
	if err != nil {
		return nil, err
	}
	resp, err := c.runOperation(ctx, request{Op: opFiles, record: record})
	if err != nil {
		return nil, err
	}
	answers, err := decodeRecords[[]FileAnswer](resp.records)
	if err == nil && len(answers) != len(questions) {
		return nil, fmt.Errorf("%d answers to %d questions about files", len(answers), len(questions))
	}
	return answers, err
}

func serveFiles(req request) ([]byte, error) {
	questions, err := decodeRecords[[]FileQuestion](req.record)
	if err != nil {
		return nil, err
	}
	if len(questions) == 0 {
		return nil, errors.New("no question about files")
	}
	return encodeRecords(answerAll(questions, req.Within, answerFile))
}

// answerAll waits for the first answer. It then gives the others as long again, within half of the remaining time.
func answerAll(questions []FileQuestion, within time.Duration, answer func(FileQuestion) FileAnswer) []FileAnswer {
	type indexed struct {
		i int
		FileAnswer
	}
	begun := time.Now()
	arrived := make(chan indexed, len(questions))
	for i, q := range questions {
		go func() { arrived <- indexed{i, answer(q)} }()
	}
	answers := make([]FileAnswer, len(questions))
	var giveUp <-chan time.Time
	for range questions {
		select {
		case a := <-arrived:
			answers[a.i] = a.FileAnswer
			if a.i == 0 {
				took := time.Since(begun)
				giveUp = time.After(min(max(took, minExtraWait), (within-took)/2))
			}
		case <-giveUp:
			return answers
		}
	}
	return answers
}

func answerFile(q FileQuestion) FileAnswer {
	a := FileAnswer{Answered: true}
	var err error
	switch {
	case !filepath.IsAbs(q.Path):
		err = fmt.Errorf("examine %q: path is not absolute", q.Path)
	case q.Topic == TopicIdentity:
		a.Identity, err = fileid.Of(q.Path)
	case q.Topic == TopicChain:
		a.Chain, err = imagechain.Read(q.Path, q.Format)
	case q.Topic == TopicUsage:
		a.Usage, err = imagelock.UsageOf(q.Path)
	default:
		err = fmt.Errorf("unknown topic %d", q.Topic)
	}
	a.Failure = toWire(err)
	return a
}
