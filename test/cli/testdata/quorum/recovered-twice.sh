# Two hosts recover the quorum, each for itself. When they meet, one begins generation 3, and the other gives way.
both() { echo "$(ledger h1) $(ledger h2)"; }

start h1 h2 h3
agree 1 h1 h2 h3
crash h1 h2 h3
recover h1
recover h2
start h1 h2
await '"generation":3 ' both

# Two voters are no better than one, so the host that gave way gets the ledger when the third is back.
start h3
agree 3 h1 h2 h3
set -- h[12]/data/raft.replaced-*/log.db
[ $# = 1 ] && [ -s "$1" ] || fail "exactly one of h1 and h2 must have set its ledger aside and kept it: $*"
