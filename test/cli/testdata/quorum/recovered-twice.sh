# Two hosts recover the quorum, each for itself. Neither gives way until an operator chooses.
start h1 h2 h3
agree 1 h1 h2 h3
crash h1 h2 h3
recover h1
recover h2
start h1 h2
await 'following a second master, h2.*haven restore.*exit [1-9]' ask h1 status --check
await 'following a second master, h1.*haven restore.*exit [1-9]' ask h2 status --check

shows 'exit 0' ask h2 raft snapshot save backup
shows 'exit 0' ask h2 raft snapshot restore backup --reason 'keep this one' --yes
start h3
agree 3 h1 h2 h3
[ -s h1/data/raft.replaced-*/log.db ] || fail "h1 has not kept its ledger"
[ ! -e h2/data/raft.replaced-* ] || fail "h2 has set its ledger aside"
