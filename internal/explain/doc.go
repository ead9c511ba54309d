// Package explain groups the explanations that both the agent and the haven command give: the status
// in sentences, the doctor's findings, and the recordings and replay of incidents.
//
// A package belongs here if it turns facts into something that people read, and takes no action.
package explain
