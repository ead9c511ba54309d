package sim_test

import "flag"

// Flags of the test binary; see the package's documentation.
var (
	flagSeeds  = flag.Int("seeds", 0, "how many seeds TestSeeds runs")
	flagFirst  = flag.Int("first", 1, "the first seed that TestSeeds runs of several")
	flagSeed   = flag.Int64("seed", -1, "the one seed that TestSeeds runs")
	flagRepeat = flag.Int("repeat", 1, "with how many schedules it runs each seed")
	flagLess   = flag.Int64("minimise", -1, "the seed of which TestMinimise looks for the faults that are enough")
	flagPairs  = flag.Bool("pairs", false, "play every kind of fault with every other one")
	flagShards = flag.Int("shards", 1, "among how many processes TestPairs is divided")
	flagShard  = flag.Int("shard", 0, "which of them this is, from 0")
	flagTrace  = flag.Bool("trace", false, "write every transcript, with the agents' logs")
	flagTable  = flag.Int("table", 0, "how many lives of the largest cluster TestDetection plays for its table")
	flagDays   = flag.Int("days", 0, "for how many days TestLongLife has a cluster live")
	flagScale  = flag.String("scale", "", "sizes of the clusters of which TestCostPerHost prints what they cost, as in 10,50")

	flagSituations = flag.String("situations", "", "a file to which each site seed adds a line for each situation that its guests were in")
)
