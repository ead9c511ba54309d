# Functions for the scripts of testQuorum.
ip link set lo up
mount -t tmpfs none /run
havend --config h1.yaml --host h1 --check

start() {
	for h; do
		rm -f "$h.off"
		havend --config "$h.yaml" --host "$h" 2>>"$h.log" &
		echo $! >"$h.pid"
	done
}

# crash HOST...: the agents end at once.
crash() {
	for h; do kill -KILL "$(cat "$h.pid")"; done
	for h; do wait "$(cat "$h.pid")" || true; done
}

# ask HOST ARGUMENT...: runs haven there, and prints its output on one line, then its exit code.
ask() {
	h=$1
	shift
	{ code=0 && haven --config "$h.yaml" "$@" 2>&1 || code=$?; echo "exit $code"; } | tr -s ' \n' ' '
}

fail() {
	echo "FAILED: $*"
	tail -n 8 ./*.log
	exit 1
}

# shows PATTERN COMMAND...: the output matches now.
shows() {
	want=$1
	shift
	out=$("$@" 2>&1) || true
	echo "$out" | grep -Eq -- "$want" || fail "$*: want $want in: $out"
	echo "$*: $out"
}

# await PATTERN COMMAND...: the output matches within a minute.
await() {
	want=$1 end=$(($(date +%s) + 60))
	shift
	until out=$("$@" 2>&1) && echo "$out" | grep -Eq -- "$want"; do
		[ "$(date +%s)" -lt "$end" ] || fail "$*: waited for $want in: $out"
		sleep 0.5
	done
	echo "$*: $out"
}

# ledger HOST: prints the generation of its ledger and the number of voters.
ledger() {
	raft=$(ask "$1" raft -o json | tr -d ' ')
	echo "$(echo "$raft" | grep -o '"generation":[0-9]*') voters:$(echo "$raft" | grep -o '"voter":true' | wc -l)"
}

# agree GENERATION HOST...: these hosts are the voters of one ledger.
agree() {
	generation=$1
	shift
	for each; do await ":$generation voters:$#\$" ledger "$each"; done
}

recover() {
	echo test | havend --config "$1.yaml" --host "$1" --recover-quorum ann
}
