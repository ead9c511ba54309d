# Three of five hosts are lost, the quorum is recovered, and they return.
start h1 h2 h3 h4 h5
agree 1 h1 h2 h3 h4 h5
crash h3 h4 h5
touch h3.off h4.off h5.off

await 'h3, h4, h5: unreachable \(3 of 5 voters\).*haven fence on h3.*--recover-quorum.*exit [1-9]' ask h1 status --check --verbose
await 'h2 has no quorum.*Master none.*Agent h2' ask h2 status
shows 'pdu.* off .*exit 0' ask h1 fence status h3
shows 'exit 0' ask h1 fence on h3 --reason 'the power is back'
[ ! -e h3.off ] || fail "h3 was not switched on"
shows 'without a quorum.*exit [1-9]' ask h1 fence off h2 --force --by ann --reason test
[ ! -e h2.off ] || fail "h2 was switched off"

crash h1
recover h1
start h1
await 'the power is back' ask h1 fence log --wide
start h3 h4 h5
agree 2 h1 h2 h3 h4 h5
for h in h2 h3 h4 h5; do
	[ -s "$h"/data/raft.replaced-*/log.db ] || fail "$h has not kept exactly one old ledger"
done

# A ledger that was set aside is whole: a quorum can be recovered from it.
crash h1 h2 h3 h4 h5
rm -r h3/data/raft
mv h3/data/raft.replaced-* h3/data/raft
shows 'cluster test, generation 1, .* 5 hosts' recover h3
