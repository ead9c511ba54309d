# An admin leaves. Her certificate stays dead on a host that was down, after a restore, without a
# master, and after the loss of the ledger.

# as NAME HOST ARGUMENT...: like ask, over TLS with NAME's certificate.
as() {
	name=$1 to=$2
	shift 2
	ask "$to" "$@" --server "$to" --ca ca.pem --cert "$name.pem" --key "$name.key"
}
revoked='certificate of maria was revoked.*exit [1-9]'

start h1 h2 h3
agree 1 h1 h2 h3
await '"level": ?([5-9]|[1-9][0-9])' ask h1 status -o json
haven pki client maria --role admin
haven pki client bob --role viewer
shows 'exit 0' as maria h2 token create spare --role admin --days 3650
shows 'exit 0' ask h1 backup backup

shows 'h2 is a member, and needs its current certificate.*exit [1-9]' ask h1 pki revoke h2
shows 'h2 is a member, and needs its current certificate.*exit [1-9]' ask h1 pki revoke h2.pem
shows 'can only be replaced.*exit [1-9]' ask h1 pki revoke ca.pem
shows 'cannot read the certificate.*exit 1' ask h1 pki revoke marai.pem
shows 'invalid name.*exit 2' ask h1 pki revoke 'maria lopez'
shows 'check the spelling' ask h1 pki revoke marai
shows 'you are using this certificate' as maria h3 pki revoke maria

crash h3
await 'h3 is a member and does not answer' ask h1 pki revoke h3.pem
shows 'are revoked. Not confirmed yet by h3.*--tokens: spare \(admin.*exit 0' ask h1 pki revoke maria
for host in h1 h2; do shows "$revoked" as maria $host members; done
start h3
await "$revoked" as maria h3 members
shows 'revoked too: spare' ask h2 pki revoke maria --tokens
shows 'revoked the certificates of maria, with --tokens' ask h1 audit

shows 'not restored: spare.*exit 0' ask h1 restore backup --reason test --yes
agree 2 h1 h2 h3
for host in h1 h2 h3; do shows "$revoked" as maria $host members; done

crash h1 h2 h3
rm -r h?/data/raft h2/data/revoked.json
echo damaged >h3/data/revoked.json
start h1
await 'exit 0' as bob h1 members
shows "$revoked" as maria h1 members
start h2 h3
for host in h2 h3; do await "$revoked" as maria $host members; done

haven pki client maria --role admin --replace
await 'The certificate in bob.pem is revoked.*exit 0' as maria h1 pki revoke bob.pem
haven pki renew bob.pem
await 'certificate of bob was revoked' as bob h2 members
