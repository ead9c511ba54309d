/*
 * One host's record on the store never goes backwards (election/internal/storevote/record.go).
 *
 * A write first tears its block, and may stop there. One that failed, or whose agent crashed, may
 * tear its block or arrive at any later time. The reader reads the blocks one by one in any order.
 *
 * A block holds the number of a write, or its negative while that write has torn it. The writer
 * stops when it has used all lanes: the code then assumes that the first lane's writes have ended.
 */
#ifndef WRITES
#define WRITES 5
#endif
#define LANES 2
#define BLOCKS (2 * LANES)

short block[BLOCKS];
byte underWay[WRITES + 1]; /* 1 + the block of each write that may still arrive */
byte acknowledged;

active proctype Storage() {
	byte w;
	do
	:: atomic {
		select (w : 1 .. WRITES);
		if
		:: underWay[w] -> block[underWay[w] - 1] = -w
		:: underWay[w] -> block[underWay[w] - 1] = w; underWay[w] = 0
		:: else
		fi;
		w = 0 }
	od
}

inline nextLane() {
#ifndef MISTAKE_SAME_LANE
	next = next - next % 2 + 2;
#endif
	failed = false
}

active proctype Writer() {
	byte w, next;
	bool failed;
	do
	:: d_step { w < WRITES && next < BLOCKS -> w++; underWay[w] = next + 1 }
		if
		:: d_step { !underWay[w] && !failed -> acknowledged = w;
#ifndef MISTAKE_ONE_BLOCK
			next = next ^ 1
#endif
			}
		:: d_step { !underWay[w] && failed -> nextLane() } /* the store works again */
		:: failed = true                                   /* an error or a timeout */
		:: d_step { nextLane() }                           /* a crash */
		fi
	od
}

active proctype Reader() {
	short torn[BLOCKS]; /* what the previous pass found in the blocks that were torn */
	byte due, newest, done, b;
	bool again;
	do
	:: atomic { done != (1 << BLOCKS) - 1 ->
		select (b : 0 .. BLOCKS - 1);
		due = (done == 0 -> acknowledged : due);
		if
		:: !(done & (1 << b)) ->
			done = done | (1 << b);
			newest = (block[b] > newest -> block[b] : newest);
#ifndef MISTAKE_ONE_PASS
			again = again || block[b] < 0 && block[b] != torn[b];
#endif
			torn[b] = (block[b] < 0 -> block[b] : 0)
		:: else
		fi;
		b = 0 }
	:: d_step { done == (1 << BLOCKS) - 1 ->
		assert(again || newest >= due);
		due = 0; newest = 0; done = 0; again = false }
	od
}
