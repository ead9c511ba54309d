/*
 * The storage lease of one boot (decision 0044, internal/daemon/lease/state.go, fencing/bytime.go).
 *
 * It shows that the NFS gate is closed from the revocation on, which sessions.pml builds on. It also
 * shows that a master can open every gate whose lease is not revoked, even with a dead agent and no store.
 *
 * Time passes in ticks, and is kept as countdowns, so a run may have any length. No step is ever forced:
 * a process that stalls, a frozen kernel and a lost message are steps that are taken late or never.
 * Clocks are exact, so the master needs no margin. It may revoke whenever its count allows that, and the
 * host may withdraw at any time. Each lease declares one store. The master reads its two records
 * separately, as it would read two stores.
 *
 * The agent's check of its filters is no step. It can only cause a withdrawal, which is never forced either,
 * so the result holds however slow that check is. The model assumes that the filters are attached.
 *
 * A message about a serial number stays true, so it needs no variable: it may arrive again at any later time.
 */
#ifndef TICKS
#define TICKS 2 /* the term; with one tick, no event could postpone a deadline */
#endif
#ifndef LEASES
#define LEASES 2 /* at most 3 */
#endif
#define MAX(a, b) ((a) > (b) -> (a) : (b))

/* The liveness events: a heartbeat of either process, and a master's answer. One of each is under way. */
#define AGENT 0
#define HELPER 1
#define ANSWER 2

mtype = { sent, complete, checked };

typedef Event {
	mtype phase;
	bool holds;   /* it extends the lease, and otherwise withdraws it */
	bool current; /* it names the host's latest serial number */
	byte left     /* until its start plus the term */
}
typedef Record { bool holds; bool changed /* since the master last read it */ }

/* The host. */
byte serial, left; /* the latest lease, and the time until its deadline */
bool inForce, withdrawing;
Event event[3];
#define CLOSED (inForce && left == 0)

/* The store. */
Record record[2];

/* The master, and what any master has proposed. A proposal commits at any later time or never. */
byte count;
bool verified[2];           /* the record held, unchanged, in a read after the count */
byte declaring;             /* all leases up to this one */
bool revoking[LEASES + 1];

/* The ledger. */
byte held, ended;
bool revoked;

hidden byte i;

/* The host's rules. */
#ifdef MISTAKE_HEARTBEAT_EXTENDS_EXPIRED
#define MAY_BE_LATE(e) (e != ANSWER && event[e].holds)
#elif defined MISTAKE_HEARTBEAT_WITHDRAWS_EXPIRED
#define MAY_BE_LATE(e) (!event[e].holds)
#elif defined MISTAKE_ANSWER_EXTENDS_EXPIRED
#define MAY_BE_LATE(e) (e == ANSWER)
#else
#define MAY_BE_LATE(e) false
#endif
#ifdef MISTAKE_HEARTBEAT_WITHOUT_SERIAL
#define SAME_LEASE(e) true
#else
#define SAME_LEASE(e) (e == ANSWER || event[e].current)
#endif
#ifdef MISTAKE_STORE_INSTEAD_OF_SWAP
#define SWAPS(e) true
#else
#define SWAPS(e) (inForce && event[e].current)
#endif
#ifdef MISTAKE_RELATIVE_DEADLINE
#define NEW_DEADLINE(e) TICKS
#else
#define NEW_DEADLINE(e) event[e].left
#endif
#ifdef MISTAKE_BEGIN_BEFORE_END
#define MAY_BEGIN true
#else
#define MAY_BEGIN (!inForce && ended >= serial)
#endif
#ifdef MISTAKE_DECLARE_BEFORE_BEGIN
#define DECLARED(n) (n <= serial + 1)
#else
#define DECLARED(n) (n <= serial)
#endif
#ifdef MISTAKE_END_WITHOUT_SERIAL
#define HAS_ENDED (ended > 0)
#else
#define HAS_ENDED (ended >= serial)
#endif

/* The master's rules. */
#ifdef MISTAKE_SHORT_COUNT
#define COUNT_OVER (count >= TICKS - 1)
#else
#define COUNT_OVER (count >= TICKS)
#endif
#ifdef MISTAKE_READ_BEFORE_COUNT
#define READ_COUNTS true
#else
#define READ_COUNTS COUNT_OVER
#endif
#ifdef MISTAKE_AGENT_NEED_NOT_HOLD
#define HOLDS(w) (w == AGENT || record[w].holds)
#elif defined MISTAKE_HELPER_NEED_NOT_HOLD
#define HOLDS(w) (w == HELPER || record[w].holds)
#else
#define HOLDS(w) record[w].holds
#endif
#ifdef MISTAKE_HELPER_NOT_COUNTED
#define CHANGED(w) (w == AGENT && record[w].changed)
#else
#define CHANGED(w) record[w].changed
#endif
#ifdef MISTAKE_END_ONLY_DECLARED
#define NAMED_BY_HELPER held
#else
#define NAMED_BY_HELPER serial /* the agent may have died before its declaration arrived */
#endif
#ifdef MISTAKE_HELPER_NOT_TOLD
#define HELPER_IS_TOLD false
#else
#define HELPER_IS_TOLD true
#endif

/* The ledger's rules. */
#ifdef MISTAKE_DECLARE_AFTER_END
#define ACCEPTS_DECLARATION(n) (!revoked && n > held)
#else
#define ACCEPTS_DECLARATION(n) (!revoked && n > MAX(held, ended))
#endif
#ifdef MISTAKE_END_AFTER_REVOCATION
#define ACCEPTS_END(n) (n > ended)
#else
#define ACCEPTS_END(n) (!revoked && n > ended)
#endif
#ifdef MISTAKE_REVOCATION_WITHOUT_SERIAL
#define ACCEPTS_REVOCATION(n) (!revoked && held != 0)
#elif defined MISTAKE_REVOCATION_AFTER_END
#define ACCEPTS_REVOCATION(n) (!revoked && held <= n)
#else
#define ACCEPTS_REVOCATION(n) (!revoked && held == n)
#endif

inline drop(e) { event[e].phase = 0; event[e].holds = false; event[e].current = false; event[e].left = 0 }

/* An extension that is not beyond the deadline will never change it. Forgetting those saves most states. */
inline forgetUseless() {
	for (i : AGENT .. ANSWER) {
		if
		:: event[i].holds && (!inForce || event[i].left <= left) ->
			event[i].left = 0;
			event[i].current = false;
			if
			:: event[i].phase != sent -> drop(i)
			:: else
			fi
		:: else
		fi
	}
	i = 0
}

inline openGate() { inForce = false; withdrawing = false; left = 0; forgetUseless() }
inline countAgain() { count = 0; verified[AGENT] = false; verified[HELPER] = false }
inline countUp() { count = (count < TICKS -> count + 1 : count) }
inline commitEnd(n) { ended = n; held = (held <= n -> 0 : held) }

inline tick() {
	left = MAX(left, 1) - 1;
	for (i : AGENT .. ANSWER) { event[i].left = MAX(event[i].left, 1) - 1 }
	countUp();
	forgetUseless()
}

inline begin() {
	for (i : AGENT .. ANSWER) { event[i].current = false }
	serial++;
	inForce = true;
	withdrawing = false;
	left = TICKS;
	forgetUseless()
}

/* The new lease declares another store, whose records may be left from an earlier lease. */
inline changeStore() { record[AGENT].holds = true; record[HELPER].holds = true }

inline nextHeartbeat(w) {
	event[w].phase = sent;
	event[w].holds = inForce && !withdrawing;
	event[w].current = inForce;
	event[w].left = (event[w].holds -> TICKS : 0);
	forgetUseless()
}

inline write(w) {
	record[w].holds = event[w].holds;
	record[w].changed = true;
	event[w].phase = complete;
	forgetUseless()
}

/* The answer of a deposed master dates from before the next term, so it is one that is delayed. */
inline answer() {
	event[ANSWER].phase = complete;
	event[ANSWER].holds = true;
	event[ANSWER].left = TICKS;
	forgetUseless()
}

/*
 * The end of moveDeadline. If the other feeder has postponed the deadline, the swap fails, and the next
 * round passes the check with the same clock reading. So only the end of the lease stops it. This takes
 * two leases never to have the same deadline to the nanosecond.
 */
inline swap(e) {
	if
	:: SWAPS(e) && event[e].holds -> inForce = true; left = MAX(left, NEW_DEADLINE(e))
	:: SWAPS(e) && !event[e].holds -> openGate()
	:: else
	fi;
	drop(e);
	forgetUseless()
}

inline read(w) {
	if
	:: CHANGED(w) -> countAgain()
	:: else -> verified[w] = verified[w] || (READ_COUNTS && HOLDS(w))
	fi;
	record[w].changed = false
}

/* A feeder checks, and swaps at any later time. The event is dropped if it fails or its process dies. */
#define FEEDS(e) \
	:: d_step { event[e].phase == complete && inForce && SAME_LEASE(e) && (left > 0 || MAY_BE_LATE(e)) -> event[e].phase = checked; event[e].current = true } \
	:: d_step { event[e].phase == checked -> swap(e) } \
	:: d_step { event[e].phase != 0 -> drop(e) }

#define HEARTBEATS(w) \
	:: d_step { event[w].phase == 0 -> nextHeartbeat(w) } \
	:: d_step { event[w].phase == sent -> write(w) } \
	:: d_step { read(w) } \
	FEEDS(w)

/* The proposals about one lease that may still commit, even those of an earlier master. */
#define COMMITS(n) \
	:: d_step { n <= declaring && ACCEPTS_DECLARATION(n) -> held = n } \
	:: d_step { n <= LEASES && revoking[n] && ACCEPTS_REVOCATION(n) -> revoked = true }

/* Both the agent and the master may want to end a lease, whether or not it is declared. */
#define LEDGER(n) \
	:: d_step { n <= serial && ACCEPTS_END(n) -> commitEnd(n) } \
	COMMITS(n)

active proctype Cluster() {
	bool agentRuns;
	do
	:: d_step { tick() }
	:: d_step { revoked -> assert(CLOSED) } /* the gate is closed from the revocation on */

	/* The host. */
	:: d_step { serial < LEASES && MAY_BEGIN -> begin() }
	:: d_step { serial < LEASES && MAY_BEGIN -> begin(); changeStore() }
	:: d_step { inForce && !withdrawing -> withdrawing = true }
	:: d_step { inForce && HAS_ENDED -> openGate() } /* the agent or the helper learns of the end */
	HEARTBEATS(AGENT)
	HEARTBEATS(HELPER)
	FEEDS(ANSWER)

	/* The master. */
	:: d_step { event[ANSWER].phase == 0 ->
		answer();
#ifndef MISTAKE_ANSWER_NOT_COUNTED
		countAgain()
#endif
	}
	:: d_step { declaring < LEASES && DECLARED(declaring + 1) ->
		declaring++;
#ifndef MISTAKE_DECLARATION_NOT_COUNTED
		countAgain() /* before the commit, and even if the report gets no answer */
#endif
	}
	:: d_step { held != 0 && COUNT_OVER && verified[AGENT] && verified[HELPER] -> revoking[held] = true }
	:: d_step { /* A new master knows of no answer of earlier ones. */
		countAgain();
#ifdef MISTAKE_NEW_MASTER_DOES_NOT_COUNT
		count = TICKS
#endif
	}
	LEDGER(1)
	LEDGER(2)
	LEDGER(3)

#ifdef MISTAKE_UNDECLARED_STORE
	:: d_step { event[AGENT].phase == sent -> event[AGENT].phase = complete }
#endif
#ifdef MISTAKE_OPEN_BEFORE_COMMIT
	:: d_step { inForce && !revoked -> openGate() } /* the master has only proposed the end */
#endif

	/* Two assumptions that the protocol cannot do without. */
#ifdef MISTAKE_CLOCK_MISSES_FREEZE
	:: d_step { countUp() }
#endif
#ifdef MISTAKE_RECORD_GOES_BACK /* an earlier write lands late, or the store loses the last one */
	:: d_step { serial > 0 && !record[AGENT].holds -> record[AGENT].holds = true; record[AGENT].changed = true }
#endif

	/* From any state with a closed gate: no event completes again, but a master and one process are left. */
	:: atomic { CLOSED ->
		d_step {
			for (i : AGENT .. ANSWER) { drop(i) }
			for (i : AGENT .. HELPER) { record[i].holds = false; record[i].changed = false }
			countAgain()
		}
		if
		:: agentRuns = true
		:: agentRuns = false
		fi;
		break
	}
	od;

	/* No step here can be repeated forever. Every order of them must end with an open gate or a revocation. */
	do
	:: d_step { agentRuns && ACCEPTS_END(serial) -> commitEnd(serial) }
	:: d_step { !agentRuns && ACCEPTS_END(NAMED_BY_HELPER) -> commitEnd(NAMED_BY_HELPER) }
	:: d_step { inForce && HAS_ENDED && (agentRuns || HELPER_IS_TOLD) -> openGate() }
	COMMITS(1)
	COMMITS(2)
	COMMITS(3)
	:: else -> break
	od;
	assert(revoked == CLOSED)
}
