// Package cluster tracks membership: it runs memberlist, a gossip protocol with
// failure detection, over the agent's network stack.
//
// Gossip is only a hint. All members share one symmetric key, so any of them can claim anything
// about another, and a stalled or disconnected host looks dead. Nothing destructive may follow
// from this package's results alone.
//
// What it adds to memberlist:
//
//   - encryption is mandatory, and the cluster's name is bound into it;
//   - a table of all configured hosts that remembers the dead and how long each
//     has been in its state, by the monotonic clock;
//   - unknown members (a name or an address that is not configured) and conflicts (one
//     name claimed from two addresses) are shown as such;
//   - a leave that says why, and is never shown with a reason of an earlier session;
//   - a permanent rejoin loop, because memberlist forgets dead members and
//     halves of a healed partition would never find each other again;
//   - bounded queues throughout: a consumer that does not read makes no
//     callback wait, but gets EventResync.
//
// memberlist reports a leave and a failure alike. A member is shown as left if it announced that,
// in its metadata or a direct message, before it went. If both are lost it is shown as dead, which
// is the safer error. One that is killed just after its announcement is shown as left.
package cluster
