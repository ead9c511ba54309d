package mutants

// nfsProtocolMutants are the mistakes in dealing with an NFS server.
func nfsProtocolMutants() []mutant {
	const nfs4, nfsd = "internal/netx/nfs4", "internal/cli/nfsd"
	return []mutant{
		{
			name: "an untried NFS server gets a live host's name", promise: "P11", file: nfs4 + "/verify.go",
			old: "err := conn.trial(ctx);", new: "err := ctx.Err();", tests: nfs4,
		},
		{
			name: "an NFS server that ends the test client's session passes", promise: "P11", file: nfs4 + "/verify.go",
			old: "else if !intact {", new: "else if !intact && false {", tests: nfs4,
		},
		{
			name: "a prepared NFS release never expires", promise: "P11", file: nfs4 + "/nfs4.go",
			old: "age := now.Sub(ticket.Issued)", new: "age := time.Duration(0)", tests: nfs4,
		},
		{
			name: "a slow connection extends the life of a prepared NFS release", promise: "P11", file: nfs4 + "/nfs4.go",
			old: "now.Add(TicketLifetime-age)", new: "now.Add(TicketLifetime)", tests: nfs4,
		},
		{
			name: "a host claims an NFS identity that other machines have too", promise: "P11", file: nfs4 + "/identify.go",
			old: "if isDefaultName(host) {", new: "if false {", tests: nfs4,
		},
		{
			name: "an NFS denial takes a request inside svc_recv for an idle thread", promise: "P1", file: nfsd + "/drain.go",
			old: `s.containsAny("svc_recv") && !s.containsAny(`, new: `s.containsAny("svc_recv") || false && s.containsAny(`, tests: nfsd,
		},
		{
			name: "an NFS denial does not wait for an rpc.mountd that runs a callout", promise: "P1", file: nfsd + "/drain.go",
			old: "children[filepath.Base(dir)] > 1", new: "children[filepath.Base(dir)] > 0", tests: nfsd,
		},
	}
}
