package mutants

// linkMutants are the mistakes in the dashboard's login links.
func linkMutants() []mutant {
	const file, tests = "internal/api/link.go", "internal/api"
	return []mutant{
		{
			name: "a login link works after it has expired", promise: "P1", file: file,
			old: " || link.expired(now)", new: "", tests: tests, only: "^TestLinkAndItsSessionExpire$",
		},
		{
			name: "a login link gives a higher role than its creator has", promise: "P1", file: file,
			old: "case !c.Role.Includes(role):", new: "case false:", tests: tests, only: "^TestLinkGivesNoMoreThanItsToken$",
		},
	}
}
