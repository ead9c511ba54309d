package main

import "embed"

// supported is the Go release for which the edits are written.
const supported = "go1.27"

// added holds new files for the standard library, under their paths there plus ".txt".
//
//go:embed added
var added embed.FS

// edit replaces a text in a file of the standard library. It adds no line, so that stack traces stay right.
type edit struct {
	file, old, new string
	many           bool // old may occur more than once
}

func replace(file, old, with string) edit { return edit{file: file, old: old, new: with} }

func replaceAll(file, old, with string) edit {
	return edit{file: file, old: old, new: with, many: true}
}

func after(file, anchor, text string) edit { return replace(file, anchor, anchor+text) }

func edits() []edit {
	const maps = "internal/runtime/maps/"
	return []edit{
		// Goroutines take turns. A coroutine inherits the turn.
		after("runtime/proc.go", "func runqput(pp *p, gp *g, next bool) {", " if seededEnqueue(gp) { return }"),
		after("runtime/proc.go", "pp.timers.check(0, nil)", "; seededPassTurn(pp)"),
		after("runtime/coro.go", "setGNoWB(&mp.curg, gnext)", "; if seeded.turn.ptr() == gp { seeded.turn.set(gnext) }"),
		// A mutex would change its order after a millisecond of real time.
		after("runtime/sema.go", "func internal_sync_nanotime() int64 {", " if isSeeded(getg()) { return 1 }"),

		// The seed decides between ready cases of a select and between simultaneous timers.
		replace("runtime/select.go", "cheaprandn(uint32(norder + 1))", "uint32(seededRand()) % uint32(norder+1)"),
		replace("runtime/time.go", "t.rand = cheaprand()", "t.rand = uint32(seededRand())"),
		// A select would start its timers in the order of their channels' addresses.
		after("runtime/chan.go", "\tlock mutex", "; serial uintptr"),
		after("runtime/chan.go", "c.elemtype = elem", "; c.serial = seededChannels.Add(1)"),
		replace("runtime/select.go", "return uintptr(unsafe.Pointer(c))", "return c.serial"),

		// Random numbers come from the seed.
		replace("math/rand/rand.go", "runtime_rand runtime.rand", "runtime_rand runtime.seededRand"),
		replace("math/rand/v2/rand.go", "runtime_rand runtime.rand", "runtime_rand runtime.seededRand"),
		after("crypto/internal/sysrand/rand.go", "func Read(b []byte) {", " if seededRead(b) { return }"),

		// So does the order of a map.
		after("runtime/rand.go", "func maps_rand() uint64 {", " return seededMapRand()"),
		after(maps+"runtime_alg.go", "func AlgInit() {", " seededHashKeys(); return"),
		replaceAll(maps+"map.go", "typ.Hasher(", "seededHash(typ, "),
		replaceAll(maps+"table.go", "typ.Hasher(", "seededHash(typ, "),
		replaceAll(maps+"runtime.go", "typ.Hasher(", "seededHash(typ, "),
		replaceAll(maps+"runtime_fast32.go", "memHash32Fallback(", "seededHash32(typ, "),
		replaceAll(maps+"runtime_fast64.go", "memHash64Fallback(", "seededHash64(typ, "),
		replaceAll(maps+"runtime_faststr.go", ", m.seed,", ", 0,"),
		// All pointers have the same hash, so they must fit into one table.
		replace(maps+"table.go", "maxTableCapacity = 1024", "maxTableCapacity = 8192"),
		after(maps+"table.go", "localDepth++", "; seededCheckSplit(localDepth)"),
	}
}
