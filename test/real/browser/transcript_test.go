package browser

import (
	"bytes"
	"net/http"
	"sync"
)

// transcript collects the bodies of answers.
type transcript struct {
	mu   sync.Mutex
	data []byte
}

func (tr *transcript) contains(text string) bool {
	tr.mu.Lock()
	defer tr.mu.Unlock()
	return bytes.Contains(tr.data, []byte(text))
}

// recorded copies an answer to a transcript.
type recorded struct {
	http.ResponseWriter
	to *transcript
}

func (r recorded) Write(b []byte) (int, error) {
	r.to.mu.Lock()
	r.to.data = append(r.to.data, b...)
	r.to.mu.Unlock()
	return r.ResponseWriter.Write(b)
}

// Unwrap lets the event stream be flushed.
func (r recorded) Unwrap() http.ResponseWriter { return r.ResponseWriter }
