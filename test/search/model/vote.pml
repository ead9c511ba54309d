/*
 * Raft on two hosts, with the store as the third voter (election/internal/storevote/seat.go).
 *
 * Hosts crash at any step. A message arrives at any later time or never, which includes every
 * partition. A store operation may hang or fail, before or after its write.
 *
 * record.pml shows that torn and late writes can only make a read return a newer record than the
 * acknowledged one. Such a record can cause a refusal, or offer entries to replay. So here any
 * call may be refused, and any log that a master has had may be replayed.
 *
 * A vote or an acknowledgement counts when it is given, even if its answer never arrives.
 * A log is a set of bits, two for each term. So the greater number is the newer log.
 */
#ifndef TERMS
#define TERMS 3 /* at most 4 */
#endif
#define FIRST(t) (1 << (2 * (t) - 2))
#define HAS(log, part) (((log) & (part)) == (part))
#define MAX(a, b) ((a) > (b) -> (a) : (b))
#define peer (1 - me)

mtype = { follower, candidate, master, vote, append };

typedef Record { byte highest; byte up_to }
typedef Call { mtype kind; bool written; byte highest; byte up_to }

/* Each host. Its term and log survive a crash. */
byte term[2], entries[2];
mtype role[2] = follower;
Call call[2]; /* its store operation under way */

/* The store: each host's acknowledged record. */
Record stored[2];

/* The history of each term: 1 + its master, the longest log that it sent, and what it committed. */
byte masterOf[TERMS + 1], sent[TERMS + 1], committed[TERMS + 1], newestMaster;
hidden byte t;

inline endCall() { call[me].kind = 0; call[me].written = false; call[me].highest = 0; call[me].up_to = 0 }
inline beginCall(what) { call[me].kind = what; call[me].highest = term[me]; call[me].up_to = entries[me] }

inline learn(host, newer) {
	role[host] = (newer > term[host] -> follower : role[host]);
	term[host] = MAX(newer, term[host])
}

inline lead() {
	assert(masterOf[term[me]] == 0); /* one master for each term */
	for (t : 1 .. term[me]) { assert(HAS(entries[me], committed[t])) } /* it has every earlier commit */
	role[me] = master;
	masterOf[term[me]] = me + 1;
	newestMaster = MAX(newestMaster, term[me]);
	entries[me] = entries[me] | FIRST(term[me]);
	sent[term[me]] = entries[me]
}

inline commit(at, log) {
	for (t : at + 1 .. TERMS) { assert(masterOf[t] == 0 || HAS(sent[t], log)) } /* every later master has it */
	committed[at] = committed[at] | log
}

inline replace(newer) {
	for (t : 1 .. TERMS) { assert(HAS(newer, entries[me] & committed[t])) } /* no host drops a commit */
	entries[me] = newer;
	role[me] = follower
}

inline receive(at, log) {
	learn(me, at);
	if
	:: HAS(entries[me], log) -> role[me] = follower
	:: else -> replace(log)
	fi;
	commit(at, log)
}

inline write(r) {
	r.highest = call[me].highest;
	r.up_to = (call[me].kind == append -> MAX(call[me].up_to, stored[me].up_to) : stored[me].up_to)
}

#ifdef MISTAKE_SAME_TERM
#define TERM_FREE(r) (r.highest <= call[me].highest)
#else
#define TERM_FREE(r) (r.highest < call[me].highest)
#endif
#ifdef MISTAKE_STALE_LOG
#define LOG_NEW(r) true
#else
#define LOG_NEW(r) (call[me].up_to >= r.up_to && call[me].up_to >= stored[me].up_to)
#endif
#ifdef MISTAKE_APPEND_WITHOUT_READ
#define STILL_LEADS(r) true
#else
#define STILL_LEADS(r) (r.highest <= call[me].highest)
#endif
#ifdef MISTAKE_REPLAY_OLDER
#define REPLAYS(log) true
#else
#define REPLAYS(log) ((log) > entries[me])
#endif
#define GRANTS(r) (TERM_FREE(r) && LOG_NEW(r))

/* A log of the other host arrives over the network. Or it is replayed from the store, in any later term. */
#define ARRIVES(at, log) \
	:: d_step { at <= TERMS && masterOf[at] == peer + 1 && at >= term[me] -> receive(at, log) } \
	:: d_step { at <= TERMS && masterOf[at] == peer + 1 && REPLAYS(log) -> learn(me, at); replace(log) }

/* All that can arrive from one term: the term itself, the log up to its first entry, and the whole log. */
#define MESSAGES(at) \
	:: d_step { at <= term[peer] && at > term[me] -> learn(me, at) } \
	ARRIVES(at, (sent[at] & (2 * FIRST(at) - 1))) \
	ARRIVES(at, sent[at])

active [2] proctype Host() {
	bit me = _pid;
	do
	:: d_step { role[me] != master && term[me] < TERMS -> term[me]++; role[me] = candidate }
	:: d_step { role[me] == master -> entries[me] = entries[me] | 2 * FIRST(term[me]); sent[term[me]] = entries[me] }
	:: d_step { role[me] != follower -> role[me] = follower } /* a crash, or the end of the lease */

	/* The other host. */
	:: d_step { role[me] == candidate && term[me] > term[peer] && entries[me] >= entries[peer] -> learn(peer, term[me]); lead() }
	MESSAGES(1)
	MESSAGES(2)
	MESSAGES(3)
	MESSAGES(4)

	/* The store: write, then read. The code also reads first, which only refuses more. */
	:: d_step { role[me] == candidate && call[me].kind == 0 -> beginCall(vote) }
	:: d_step { role[me] == master && call[me].kind == 0 -> beginCall(append) }
	:: d_step { call[me].kind != 0 && !call[me].written -> write(stored[me]); call[me].written = true }
	:: d_step { call[me].written && call[me].kind == vote && GRANTS(stored[peer]) && role[me] == candidate && term[me] == call[me].highest -> lead(); endCall() }
	:: d_step { call[me].written && call[me].kind == append && STILL_LEADS(stored[peer]) -> commit(call[me].highest, call[me].up_to); endCall() }
	:: d_step { call[me].kind != 0 -> endCall() } /* a refusal, an error or a timeout */

	/* A read alone verifies the leadership. */
	:: d_step { role[me] == master && stored[peer].highest <= term[me] -> assert(newestMaster == term[me]) }
	od
}
