// Package holds describes each reason for which recovery can wait, in one row. In its texts, {host}
// and {vm} stand for what is held, and {detail} for the details of the hold.
package holds

import (
	"maps"
	"slices"
)

// Row describes one hold.
type Row struct {
	// Title is the cause, as a short clause. VMTitle, if set, replaces it when a VM is held.
	Title, VMTitle string
	// DetailLacksCause is set if the hold's details do not name the cause, so that the title goes before them.
	DetailLacksCause bool
	// EndedBy is what ends the hold, as a noun phrase.
	EndedBy string
	// Advice is what an operator should do. ForVM, if set, replaces it when a VM is held.
	Advice, ForVM Advice
	// EndsByItself is set if the hold ends by itself in a known time.
	EndsByItself bool
	Predicted    PredictedProblem
	Manual       Manual
}

// PredictedProblem has the texts with which the readiness check warns that a future failure would lead to this hold.
// It is empty if the row's Title and Advice serve that purpose too.
type PredictedProblem struct {
	// Cause is the code of the readiness problem, a client.Cause.
	Cause        string
	Problem, Fix string
}

// Manual is the hold's row in docs/reference/troubleshooting.md, in Markdown.
type Manual struct{ AppliesTo, Cause, Fix string }

// Of returns the row of a reason. It is empty for a reason that this version does not know.
func Of(reason string) Row { return table[reason] }

// Reasons returns all reasons, sorted.
func Reasons() []string { return slices.Sorted(maps.Keys(table)) }
