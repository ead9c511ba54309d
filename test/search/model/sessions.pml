/*
 * The proof after the revocation of a storage lease (decision 0044): no write of the old boot lands after it.
 *
 * lease.pml shows that the NFS gate is closed from the revocation on. Until then it may open and close at
 * any step here. While it is open, the host sends writes and replaces a session that it has lost. A request
 * that has passed the gate arrives at any later time or never, also more than once. Replies pass a closed gate.
 *
 * Each of the two servers may restart or let the session expire. Sessions have rising numbers, and a set of
 * them is a set of bits.
 */
#define SERVERS 2
#define SESSIONS 2 /* for each server */
#define BIT(n) (1 << (n))

typedef Server {
	byte asked;     /* the host has asked for all sessions up to this one */
	byte created;   /* the server has created all up to this one */
	byte session;   /* the one that it accepts, or 0 */
	byte known;     /* the one that the host uses, or 0 */
	byte queued;    /* the sessions with a write that has passed the gate */
	bool writing;   /* the server has accepted a write, which has not reached the image yet */
	bool released;  /* it has answered a release */
	bool recorded   /* the ledger has that answer */
}

Server server[SERVERS];
bool open = true, revoked, proved;

#ifdef MISTAKE_GATE_OPENS_AGAIN
#define MAY_OPEN true
#else
#define MAY_OPEN (!revoked)
#endif
#ifdef MISTAKE_RELEASE_BEFORE_REVOCATION
#define MAY_RELEASE (!open)
#else
#define MAY_RELEASE revoked
#endif
#ifdef MISTAKE_PROOF_BY_TIME_ALONE
#define ACCEPTS_PROOF revoked
#elif defined MISTAKE_PROOF_AFTER_ONE_RELEASE
#define ACCEPTS_PROOF (revoked && (server[0].recorded || server[1].recorded))
#else
#define ACCEPTS_PROOF (revoked && server[0].recorded && server[1].recorded)
#endif

/* Two assumptions about the server. */
#ifdef MISTAKE_WRITE_WITHOUT_SESSION /* as in NFS 4.0 or 3 */
#define ACCEPTS_WRITE(s) (s.queued != 0)
#else
#define ACCEPTS_WRITE(s) (s.queued & BIT(s.session))
#endif
#ifdef MISTAKE_RELEASE_OVERTAKES_WRITE
#define MAY_END_SESSION(s) true
#else
#define MAY_END_SESSION(s) (!s.writing)
#endif

/* A load balancer can lead the sender to another daemon, which does not know the client and ends nothing. */
#ifdef MISTAKE_ANY_UNKNOWN_CLIENT_COUNTS
#define TRUSTS_OTHER_DAEMON true
#else
#define TRUSTS_OTHER_DAEMON false
#endif

#define STEPS(s) \
	/* The host. */ \
	:: d_step { open && s.known != 0 -> s.queued = s.queued | BIT(s.known) } \
	:: d_step { open && s.asked == s.created && s.asked < SESSIONS -> s.asked++ } \
	:: d_step { s.known < s.created -> s.known = s.created } \
	/* The server. A late request may create a session even after the release. */ \
	:: d_step { s.created < s.asked -> s.created++; s.session = s.created } \
	:: d_step { ACCEPTS_WRITE(s) -> s.writing = true } \
	:: d_step { s.writing -> assert(!proved); s.writing = false } \
	:: d_step { MAY_END_SESSION(s) -> s.session = 0 } \
	/* The master. A release also succeeds if the daemon that had the client has no session. */ \
	:: d_step { MAY_RELEASE && MAY_END_SESSION(s) -> s.session = 0; s.released = true } \
	:: d_step { MAY_RELEASE && TRUSTS_OTHER_DAEMON -> s.released = true } \
	:: d_step { s.released -> s.recorded = true }

active proctype Cluster() {
	do
	:: d_step { open -> open = false }
	:: d_step { !open && MAY_OPEN -> open = true }
	:: d_step { !open -> revoked = true }
	:: d_step { ACCEPTS_PROOF -> proved = true }
	STEPS(server[0])
	STEPS(server[1])
	od
}
