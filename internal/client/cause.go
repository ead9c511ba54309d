package client

import "errors"

// ErrorCause is one reason why a request fails, for a client that has its own names for the request's fields, such as a
// dialog. Its texts name no flag of the command line.
type ErrorCause struct {
	Text string `json:"text"`
	// Key is the setting that Text is about, if there is one. Text then continues the setting's name.
	Key    string `json:"key,omitempty"`
	Advice string `json:"advice,omitempty"`
	// Fields are fields of the request or, with Key, settings. A change of any one of them gets past the cause.
	Fields []string `json:"fields,omitempty"`
	// Value is what to add to that field, if it is a list.
	Value string `json:"value,omitempty"`
}

// Forceable returns a cause that the request's field force gets past.
func Forceable(text, advice string) ErrorCause {
	return ErrorCause{Text: text, Advice: advice, Fields: []string{"force"}}
}

// Err returns an error with this cause. Its text is Text followed by suffix, which has the advice for the command line.
func (c ErrorCause) Err(suffix string) error { return WithCauses(errors.New(c.Text+suffix), c) }

type causedError struct {
	error
	causes []ErrorCause
}

func (e causedError) Unwrap() error { return e.error }

// WithCauses attaches causes to an error, and keeps its text.
func WithCauses(err error, causes ...ErrorCause) error { return causedError{err, causes} }

// CausesOf returns the causes that are attached to err or to an error that it wraps.
func CausesOf(err error) []ErrorCause {
	e, _ := errors.AsType[causedError](err)
	return e.causes
}
