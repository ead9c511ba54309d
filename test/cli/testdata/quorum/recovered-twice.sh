# Two hosts recover the quorum, each for itself. When they meet, one begins generation 3, and the other gives way.
start h1 h2 h3
agree 1 h1 h2 h3
crash h1 h2 h3
recover h1
recover h2
start h1 h2
await '"generation":3 ' ledger h1
await '"generation":3 ' ledger h2

start h3
agree 3 h1 h2 h3
set -- h[12]/data/raft.replaced-*/log.db
[ $# = 1 ] && [ -s "$1" ] || fail "exactly one of h1 and h2 must have set its ledger aside and kept it: $*"
