package peer

import "sync"

// AskAll calls ask concurrently for each host, or for each question to a host, and waits for all
// calls. At most atOnce run at a time. The caller must give each call a deadline.
func AskAll[H any](hosts []H, atOnce int, ask func(i int, host H)) {
	var calls sync.WaitGroup
	slots := make(chan struct{}, max(atOnce, 1))
	for i, host := range hosts {
		slots <- struct{}{}
		calls.Go(func() {
			defer func() { <-slots }()
			ask(i, host)
		})
	}
	calls.Wait()
}
