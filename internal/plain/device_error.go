package plain

import (
	"slices"
	"strings"
)

// DeviceError renders the error of a fence device's test as a clause. Of a BMC driver's error chain
// it keeps the address, what went wrong and the cause. Any other text is rendered as by Clause.
func DeviceError(chain string) string {
	links := strings.Split(chain, ": ")
	if len(links) > 2 && links[0] == errUnreachable && strings.HasPrefix(links[1], "through ") {
		return "it cannot be reached " + links[1] + " (" + Cause(chain) + ")"
	}
	at := slices.IndexFunc(links, func(link string) bool {
		return (strings.HasPrefix(link, "ipmi ") || strings.HasPrefix(link, "redfish ")) && strings.Count(link, " ") == 1
	})
	if at < 0 {
		return Clause(chain, nil)
	}
	_, address, _ := strings.Cut(links[at], " ")
	for i := at + 1; i < len(links); i++ {
		what, known := strings.CutPrefix(links[i], "device ")
		if links[i] == errUnsupported {
			what, known = "cannot be used", true
		}
		if !known {
			continue
		}
		text, causes := "the BMC at "+address+" "+what, links[i+1:]
		if len(causes) == 0 {
			return text
		}
		if links[i] == errUnreachable { // The links before the last name system calls.
			causes = causes[len(causes)-1:]
		}
		return text + " (" + Clause(strings.Join(causes, "; "), nil) + ")"
	}
	return Clause(chain, nil)
}
