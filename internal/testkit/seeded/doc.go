// Package seeded makes a synctest bubble repeatable: a seed decides the order of its goroutines, timers
// and maps, and its random numbers. That takes the build flags which internal/testkit/overlay prints. Without them,
// bubbles run as usual.
package seeded
