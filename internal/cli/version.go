package cli

import "github.com/spf13/cobra"

func (a *app) version() *cobra.Command {
	return &cobra.Command{
		Use: "version", Short: "Print the version of this program", Args: cobra.NoArgs,
		Example: "  haven version\n  haven version -o json",
		RunE:    func(*cobra.Command, []string) error { return a.printVersion() },
	}
}

// versionFlag makes "haven --version" do the same as "haven version".
func (a *app) versionFlag(root *cobra.Command) {
	wanted := root.Flags().Bool("version", false, "print the version and exit")
	root.Args = cobra.NoArgs
	root.RunE = func(c *cobra.Command, _ []string) error {
		if *wanted {
			return a.printVersion()
		}
		return c.Help()
	}
}

func (a *app) printVersion() error {
	if a.json() {
		return a.printJSON(struct {
			Version string `json:"version"`
		}{a.Version})
	}
	a.printf("%s\n", a.Version)
	return nil
}
