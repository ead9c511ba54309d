package settings

import (
	"context"
	"errors"
	"time"
)

const checkFileEvery = 30 * time.Second

// WatchFile checks until ctx ends that the agent would start with its configuration file. A mistake
// in it would otherwise show only at the next boot.
func (st *Store) WatchFile(ctx context.Context) {
	tick := time.NewTicker(checkFileEvery)
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
			st.checkFile()
		}
	}
}

func (st *Store) checkFile() {
	if st.d.CheckFile == nil {
		return
	}
	problem := ""
	switch err := st.configDisk.do(st.d.CheckFile); {
	case errors.Is(err, errDiskHangs):
		return // The last result stays (P5).
	case err != nil:
		problem = clip(problemsOnOneLine(err))
	}
	st.mu.Lock()
	defer st.mu.Unlock()
	st.badFile = problem
}
