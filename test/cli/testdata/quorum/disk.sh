# The data disk of the master fills up.
for h in h1 h2 h3; do
	mkdir "$h"
	mount -t tmpfs -o size=40m none "$h"
done
start h1 h2 h3
agree 1 h1 h2 h3
master=$(ask h1 status -o json | tr -d ' ' | sed -E 's/.*"master":"(h.)".*/\1/')
other=h1
[ "$master" != h1 ] || other=h2

head -c 34M /dev/zero >"$master/filler"
await "Warning $master: the data disk is nearly full: [0-7] of 40 MiB are free" ask "$other" status
cat /dev/zero >>"$master/filler" || true
await "not healthy.*$master: the data disk is full.*no space left on device.*exit [1-9]" ask "$other" status --check

rm "$master/filler"
await 'data disk has enough space again' cat "$master.log" >/dev/null
