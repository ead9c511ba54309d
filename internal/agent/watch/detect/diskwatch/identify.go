package diskwatch

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/haven-ha/haven/internal/sys/imagechain"
	"github.com/haven-ha/haven/internal/sys/imagelock"
	"github.com/haven-ha/haven/internal/sys/patience"
	"github.com/haven-ha/haven/storagebeat"
)

// maxQuestions is how many questions about files go to a child process at once.
const maxQuestions = imagechain.Readers

// queue serialises the callers of one lane, which is one of the Reader's child processes. Time spent in the
// queue does not count against the timeout of an operation.
type queue struct {
	turn chan struct{} // holds a token during an operation, and guards hung and hungAt

	hung   error // of the last operation that did not end in time
	hungAt time.Time

	mu      sync.Mutex
	unasked []*question // of the callers that wait for their turn
}

// question is one caller's question about a file.
type question struct {
	storagebeat.FileQuestion
	answer atomic.Pointer[storagebeat.FileAnswer]
}

// Identify returns the identity of a file, directory or block device; see package fileid.
// Errors match fs.ErrNotExist and fs.ErrPermission where these are the cause.
func (r *Reader) Identify(ctx context.Context, path string) (string, error) {
	a, err := r.ask(ctx, storagebeat.FileQuestion{Topic: storagebeat.TopicIdentity, Path: path})
	return a.Identity, err
}

// ReadImageChain examines a disk image; see package imagechain. Its errors are like those of Identify.
func (r *Reader) ReadImageChain(ctx context.Context, path, format string) (imagechain.Chain, error) {
	a, err := r.ask(ctx, storagebeat.FileQuestion{Topic: storagebeat.TopicChain, Path: path, Format: format})
	return a.Chain, err
}

// ReadImageUsage tests the locks of a disk image; see imagelock.UsageOf. Its errors are like those of Identify.
func (r *Reader) ReadImageUsage(ctx context.Context, path string) (imagelock.Usage, error) {
	a, err := r.ask(ctx, storagebeat.FileQuestion{Topic: storagebeat.TopicUsage, Path: path})
	return a.Usage, err
}

// ask waits for its turn, and then also asks the questions of the callers behind it. So the many disks of a VM cost
// the storage's latency once. A question that gets no answer that way is asked again in its own turn.
func (r *Reader) ask(ctx context.Context, about storagebeat.FileQuestion) (storagebeat.FileAnswer, error) {
	dir, own := filepath.Dir(about.Path), &question{FileQuestion: about}
	q := &r.queues[r.lane(dir)]
	q.add(own)
	defer q.take(own, 0)
	err := r.runQueued(ctx, dir, func(ctx context.Context, child *storagebeat.Child) error {
		if own.answer.Load() != nil {
			return nil
		}
		return askAll(ctx, child, q.take(own, maxQuestions-1))
	})
	if a := own.answer.Load(); a != nil {
		return *a, a.Err()
	}
	return storagebeat.FileAnswer{}, fmt.Errorf("examine %s: %w", about.Path, err)
}

func askAll(ctx context.Context, child *storagebeat.Child, batch []*question) error {
	questions := make([]storagebeat.FileQuestion, len(batch))
	for i, q := range batch {
		questions[i] = q.FileQuestion
	}
	answers, err := child.AskFiles(ctx, questions)
	for i, a := range answers {
		if a.Answered {
			batch[i].answer.Store(&a)
		}
	}
	return err
}

func (q *queue) add(own *question) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.unasked = append(q.unasked, own)
}

// take removes a caller's own question and some others from the queue, and returns them in that order.
func (q *queue) take(own *question, others int) []*question {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.unasked = slices.DeleteFunc(q.unasked, func(other *question) bool { return other == own })
	others = min(others, len(q.unasked))
	batch := append([]*question{own}, q.unasked[:others]...)
	q.unasked = slices.Delete(q.unasked, 0, others)
	return batch
}

// ListImages lists a directory; see imagechain.List. Its errors are like those of Identify.
func (r *Reader) ListImages(ctx context.Context, dir string) (names []string, err error) {
	err = r.runQueued(ctx, dir, func(ctx context.Context, child *storagebeat.Child) error {
		names, err = child.ListImages(ctx, dir)
		return err
	})
	return names, err
}

// ExamineImages examines files of one directory; see imagechain.Examine.
func (r *Reader) ExamineImages(ctx context.Context, b imagechain.Batch) (found imagechain.Findings, err error) {
	err = r.runQueued(ctx, b.Dir, func(ctx context.Context, child *storagebeat.Child) error {
		found, err = child.ExamineImages(ctx, b)
		return err
	})
	return found, err
}

// runQueued runs an operation in the child process (lane) that serves a directory.
//
// Concurrent callers wait for their turn until ctx ends. When an operation times out, the callers queued
// behind it fail with the same error, because each would otherwise hang just as long. A caller whose context
// has an extended timeout (see package patience) still makes its own attempt.
func (r *Reader) runQueued(ctx context.Context, dir string, op func(context.Context, *storagebeat.Child) error) error {
	lane := r.lane(dir)
	q, arrived := &r.queues[lane], time.Now()
	select {
	case q.turn <- struct{}{}:
		defer func() { <-q.turn }()
	case <-ctx.Done():
	}
	if err := ctx.Err(); err != nil {
		return err
	}
	if q.hungAt.After(arrived) && !patience.Extended(ctx) {
		return q.hung
	}
	limited, cancel := patience.WithTimeout(ctx, r.timeout())
	defer cancel()
	err := op(limited, r.children[lane])
	if errors.Is(err, storagebeat.ErrTimeout) && ctx.Err() == nil {
		q.hung, q.hungAt = err, time.Now()
	}
	return err
}
