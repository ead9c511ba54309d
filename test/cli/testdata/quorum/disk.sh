# The data disks of the master and of a follower fill up.
for h in h1 h2 h3; do
	mkdir "$h"
	mount -t tmpfs -o size=40m,nr_inodes=500 none "$h"
done
start h1 h2 h3
agree 1 h1 h2 h3
master=$(ask h1 status -o json | tr -d ' ' | sed -E 's/.*"master":"(h.)".*/\1/')
other=h1
[ "$master" != h1 ] || other=h2

head -c 34M /dev/zero >"$master/filler"
await "Warning $master: the data disk is nearly full: [0-7] of 40 MiB are free" ask "$other" status
rm "$master/filler"

# The master runs out of inodes, which lets it go on writing the log that it has.
mkdir "$master/filler"
n=0
while touch "$master/filler/$n"; do n=$((n + 1)); done
await "not healthy.*$master: the data disk is full.*no space left on device.*exit [1-9]" ask "$other" status --check
rm -r "$master/filler"

cat /dev/zero >"$other/filler" || true
await "not healthy.* $other: the data disk is full.*no space left on device.*exit [1-9]" ask "$master" status --check
rm "$other/filler"
await 'data disk has enough space again' grep 'data disk' "$other.log"
